"""Describes the changes in etcd by which nodes divide the pod addresses, for etcd's terminal.

Only flannel's leases and Calico's block affinities are read, and only one field of their values.
The module does not import those networks, which would slow down etcd's start.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.notices import format_time

if TYPE_CHECKING:
    from podwire.etcd.core.mvcc import KeyValue

# The renewals of a shorter lease would fill the terminal.
SHORT_LEASE_S: Final = 600

_ADDRESS: Final = r"[0-9a-f.:]{2,39}"
_SUBNET: Final = rf"{_ADDRESS}-\d{{1,3}}"
_LEASE_KEY: Final = re.compile(rf"/coreos\.com/network/subnets/({_SUBNET}(?:&{_SUBNET})?)".encode())
_AFFINITY_KEY: Final = re.compile(
    rf"/calico/ipam/v2/host/([\w.-]{{1,253}})/ipv[46]/block/({_SUBNET})".encode()
)


def describe_change(change: KeyValue, ttl_s: int) -> tuple[str, str] | None:
    """Return the kind and the text of an event; None for other changes.  See ``DescribeChange``."""
    if found := _LEASE_KEY.fullmatch(change.key):
        return _describe_lease(_subnets(found[1]), change, ttl_s)
    if found := _AFFINITY_KEY.fullmatch(change.key):
        text = f"{_subnets(found[2])} by {found[1].decode()}"
        if not change.version:  # the key was deleted
            return "block claim removed", text
        if _field(change.value, "state") == "confirmed":
            return "block claimed", text
    return None


def _describe_lease(subnets: str, change: KeyValue, ttl_s: int) -> tuple[str, str] | None:
    if not change.version:
        return "lease removed", subnets
    address = _field(change.value, "PublicIP")
    owner = f" by {address}" if re.fullmatch(_ADDRESS, address) else ""
    duration = f"for {format_time(ttl_s).removesuffix(' 0 min')}" if ttl_s else "without expiry"
    if change.version > 1 and 0 < ttl_s < SHORT_LEASE_S:
        if change.version > 2:
            return None
        duration += " (further renewals are not shown)"
    kind = "lease taken" if change.version == 1 else "lease renewed"
    return kind, f"{subnets}{owner} {duration}"


def _subnets(key_part: bytes) -> str:
    return key_part.decode().replace("-", "/").replace("&", " and ")


def _field(value: bytes, name: str) -> str:
    """Return a string of a JSON object, or ""; any client can write anything to these keys."""
    try:
        found = json.loads(value)[name]
    except ValueError, TypeError, KeyError, RecursionError:
        return ""
    return found if isinstance(found, str) else ""
