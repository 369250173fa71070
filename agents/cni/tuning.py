"""The plugins tuning and bandwidth, which adjust a pod's existing interface and need no DEL."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.call import IFNAME
from podwire.agents.cni.errors import CniError
from podwire.agents.cni.shapes import check_shape
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_mac
from podwire.emulator.net.stack.devices.rate_limits import limit_rates
from podwire.emulator.userland.shell.proc_sys import SysctlError, set_or_warn

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

_SHAPE: Final = {"sysctl": dict, "mac": str, "mtu": int, "txQLen": int}
# The kubelet applies the rates in pods' annotations.
_RATES: Final = {"ingressRate": int, "egressRate": int}
_NOT_EMULATED: Final = ("promisc", "allmulti")


def _limit(plugin: dict[str, Any], path: str, ns: NetNs) -> None:
    check_shape(plugin, _RATES, f"error parsing configuration {path}")
    ingress, egress = (int(plugin.get(name) or 0) for name in _RATES)
    if min(ingress, egress) < 0:
        raise CniError(f"{path}: a rate must not be negative")
    try:
        limit_rates(ns.devices.get(IFNAME), ingress, egress)
    except UsageError as error:
        raise CniError(f"{path}: {error}") from None


def adjust(plugin: dict[str, Any], path: str, ns: NetNs, warn: Callable[[str], None]) -> None:
    """Apply a plugin's settings from the file ``path`` to a pod's namespace; raises CniError."""
    for name in _NOT_EMULATED:
        if plugin.get(name):
            warn(f"{path}: '{name}' is not emulated, and has no effect")
    if plugin["type"] == "bandwidth":
        _limit(plugin, path, ns)
        return
    check_shape(plugin, _SHAPE, f"error parsing configuration {path}")
    for name, value in (plugin.get("sysctl") or {}).items():
        if not name.startswith("net."):
            raise CniError(f'{path}: invalid net sysctl key: "{name}"')
        try:
            set_or_warn(ns, name.replace("IFNAME", IFNAME), str(value), warn)
        except SysctlError as error:
            raise CniError(f"{path}: sysctl {name}: {error.strerror}") from None
    mac, mtu, queue_length = plugin.get("mac"), plugin.get("mtu"), plugin.get("txQLen")
    try:
        ns.link_set(
            IFNAME,
            mac=parse_mac(mac) if mac else None,
            mtu=int(mtu) if mtu else None,
            txqlen=None if queue_length is None else int(queue_length),
        )
    except UsageError as error:
        raise CniError(f"{path}: {error}") from None
