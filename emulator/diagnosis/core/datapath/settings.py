"""Kernel settings with which a node loses packets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.obstacle import on_node, reported

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place

_CONNTRACK_MAX: Final = "net.netfilter.nf_conntrack_max"
_AMPLE_CONNTRACK_MAX: Final = 131072


def filtered_discovery(place: Place) -> Finding | None:
    """Describe a firewall that drops neighbor discovery, or return None."""
    found = next((each for each in place.state["filtered"] if each["kind"] == "ndp"), None)
    if found is None:
        return None
    cause = (
        f"{place}'s firewall drops ICMPv6 neighbor discovery by '{found['rule']}'; unlike ARP it "
        "passes ip6tables"
    )
    so = "IPv6 fails when the neighbor entries expire"
    repair = place.command(reported(found["repair"]))
    remedy = f"Let ICMPv6 types 135 and 136 pass: {repair}"
    return place.finding(FindingKind.NDP_FILTERED, Depth.FIREWALL, cause, remedy, so=so)


def conntrack_full(place: Place) -> Finding:
    """Describe a conntrack table that has reached its limit."""
    limit = place.state["conntrack_max"]
    cause = f"The conntrack table of {place} is full (nf_conntrack_max is {limit})"
    so = "it drops the first packet of new connections"
    larger = max(2 * limit, _AMPLE_CONNTRACK_MAX)
    remedy = f"Raise the limit: {on_node(place.node, [f'sysctl -w {_CONNTRACK_MAX}={larger}'])}"
    return place.finding(FindingKind.CONNTRACK_FULL, Depth.KERNEL, cause, remedy, so=so)
