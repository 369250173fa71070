"""Parses /run/flannel/subnet.env, which flanneld writes for the CNI plugin (pure)."""

from __future__ import annotations

import functools
from typing import NamedTuple

from podwire.agents.cni.errors import CniError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

SUBNET_FILE = "/run/flannel/subnet.env"
# The beginnings of the variables NETWORK and SUBNET of IPv4 and IPv6.
_FAMILIES = ("FLANNEL_", "FLANNEL_IPV6_")


class SubnetEnv(NamedTuple):
    """The values in subnet.env; IPv4 precedes IPv6, and ``subnets`` have no host bits."""

    networks: tuple[Prefix, ...]
    subnets: tuple[Prefix, ...]
    mtu: int
    ip_masq: bool


def missing_file(path: str, *, legacy: bool) -> CniError:
    """Return the error for a missing file, in the plugin's current or ``legacy`` wording."""
    if legacy:
        return CniError(f"open {path}: no such file or directory")
    return CniError(
        f"failed to load flannel 'subnet.env' file: open {path}: no such file or directory. "
        "Check the flannel pod log for this node.",
    )


# Each pod's plugin needs them, and they hardly ever change.
@functools.lru_cache(maxsize=4)
def parse_subnet_env(text: str, *, path: str = SUBNET_FILE) -> SubnetEnv:
    """Read subnet.env as flannel-io/cni-plugin's loadFlannelSubnetEnv does.

    Raises CniError naming every missing variable, or the variable whose value does not parse.
    """
    values: dict[str, str] = {}
    for line in text.splitlines():
        name, equals, value = line.partition("=")
        if equals:
            values[name.strip()] = value.strip()
    families = [
        each for each in _FAMILIES if values.get(f"{each}NETWORK") or values.get(f"{each}SUBNET")
    ] or [_FAMILIES[0]]
    required = [f"{each}{name}" for each in families for name in ("NETWORK", "SUBNET")]
    missing = [
        each for each in (*required, "FLANNEL_MTU", "FLANNEL_IPMASQ") if not values.get(each)
    ]
    if missing:
        raise CniError(f"{path} is missing {', '.join(missing)}")
    try:
        return SubnetEnv(
            tuple(Prefix.parse_any(values[f"{each}NETWORK"], strict=False) for each in families),
            tuple(Prefix.parse_any(values[f"{each}SUBNET"], strict=False) for each in families),
            int(values["FLANNEL_MTU"]),
            values["FLANNEL_IPMASQ"] == "true",
        )
    except (UsageError, ValueError) as error:
        raise CniError(f"{path}: {error}") from None
