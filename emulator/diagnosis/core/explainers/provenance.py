"""Finds the foreign kernel state on a lost packet's way, or the wanted state that it missed."""

from __future__ import annotations

from dataclasses import replace
from enum import IntEnum
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.datapath import foreign_rules
from podwire.emulator.diagnosis.core.datapath.loss import Loss, losses_of
from podwire.emulator.diagnosis.core.finding import as_clause
from podwire.emulator.diagnosis.core.places import is_router, place_with
from podwire.emulator.diagnosis.core.routing.deviations import (
    describe,
    deviations_at,
    key_of,
    obstacle_for,
)
from podwire.emulator.diagnosis.core.services.addresses import is_within
from podwire.emulator.diagnosis.core.survey import obstacles

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Mismatch


class _Guilt(IntEnum):
    """How a deviation relates to a loss."""

    NONE = 0
    # It concerns an address or a device of the packet.
    POSSIBLE = 1
    # The packet took another way because of it.
    LIKELY = 2
    # The kernel's reason for the drop depends on it.
    CERTAIN = 3


_SOURCE_CHECKS: Final = ("rp_filter", "accept_local", "route_localnet", "src_valid_mark")
# By ``Loss.reason``: parts of the names of the sysctls that the kernel consults for it.
_SYSCTLS: Final = {
    "not_forwarding": ("forward",),
    "martian": _SOURCE_CHECKS,
    "ttl_expired": ("ip_default_ttl", "hop_limit"),
    "not_for_us": ("echo_ignore",),
    "neigh_failed": (".neigh.", *_SOURCE_CHECKS),
    "neigh_queue_full": (".neigh.",),
    "not-sent": ("ip_local_", "ping_group_range"),
}
# The sysctls that decide whether a next hop replies to ARP.
_REPLYING: Final = ("arp_", "proxy_", "medium_id", "forward", *_SOURCE_CHECKS)
# The sysctls that decide whether a later packet finds its connection.
_TRACKING: Final = ("nf_conntrack_tcp_", "nf_conntrack_udp_", "nf_conntrack_icmp", "bridge-nf-call")


def explain_deviation(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the change of a kernel that made an attempt fail; None if there is none."""
    found = (_cause(loss, evidence) for loss in losses_of(attempt, evidence))
    return next(filter(None, found), None)


def _cause(loss: Loss, evidence: Evidence) -> Finding | None:
    if dropped := foreign_rules.dropping(loss, evidence):
        return dropped
    if loss.is_intended and not foreign_rules.is_redirected(loss):
        return None
    suspects = [
        (_JUDGES[key_of(each)](loss, place, each), place, each)
        for place in loss.places
        for each in deviations_at(place, evidence)
        if key_of(each) in _JUDGES
    ]
    guilt, place, deviation = max(suspects, key=lambda each: each[0], default=(0, None, None))
    if guilt < _Guilt.LIKELY:
        if loss.has_obstacle:
            return None
        if diverted := foreign_rules.diverting(loss, evidence):
            return diverted
    if not guilt or place is None or deviation is None:
        return None
    root = obstacle_for(place, deviation, obstacles(evidence))
    found = describe(place, deviation, evidence, loss.fate)
    if root is not None:
        found = replace(root.finding, is_note=False)
    if loss.is_reply and deviation["kind"] == "route" and not deviation["found"]:
        cause = f"The request arrives, but {place} has no route back: {as_clause(found.cause)}"
        return replace(found, cause=cause)
    return found


def _sysctl(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    name, device = deviation["subject"], deviation.get("device", "")
    if name.endswith("disable_ipv6"):
        return _without_ipv6(loss, place, deviation)
    if device and device not in loss.devices_at(place):
        return _Guilt.NONE
    if place == loss.place and any(part in name for part in _SYSCTLS.get(loss.reason, ())):
        return _Guilt.LIKELY if loss.reason == "neigh_failed" else _Guilt.CERTAIN
    if loss.reason == "neigh_failed" and place != loss.place:
        is_asked = (
            place == place_with(loss.evidence, loss.next_hop) or place.node == loss.place.node
        )
        return _Guilt.LIKELY if is_asked and any(e in name for e in _REPLYING) else _Guilt.NONE
    if loss.reason == "ttl_expired":  # the sender sets it
        return _Guilt(any(part in name for part in _SYSCTLS[loss.reason]))
    is_later = loss.is_reply or loss.exchange.purpose != "connect"
    return _Guilt(is_later and any(part in name for part in _TRACKING))


def _device(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    """Judge a device that cannot carry packets, or has lost its address."""
    is_used = deviation.get("device") in loss.devices_at(place)
    if deviation["pod"]:
        return _Guilt.LIKELY if is_used and loss.is_in_transit else _Guilt.NONE
    if loss.is_in_transit and (is_used or not place.is_machine):
        return _Guilt.LIKELY
    # The device's routes have gone with it; a router has other ways.
    return _Guilt(not is_router(loss.evidence, place.node))


def _link_layer(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    """Judge a setting that affects only the frames that a device receives."""
    is_hairpin = deviation["aspect"] == "hairpin"
    reasons = ("fdb_miss",) if is_hairpin else ("not_for_us", "neigh_failed", "")
    return _Guilt(loss.reason in reasons and deviation.get("device") in loss.devices_at(place))


def _without_ipv6(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    """Judge a sysctl or an MTU, which has a ``reason`` if it has disabled IPv6 on a device."""
    is_disabled = place.version == 6 and deviation["reason"]
    return _Guilt.CERTAIN if is_disabled and _device(loss, place, deviation) else _Guilt.NONE


def _tunnel_entry(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    keys = {key for step in loss.steps_at(place) for key in (step["next_hop"], step["mac"])}
    keys |= {step["route"]["via"] for step in loss.steps_at(place) if step["route"]}
    return _Guilt.LIKELY if deviation["subject"] in keys else _Guilt.NONE


def _routing(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    """Judge a route, routing rule or address, whose ``subject`` is the prefix that it covers."""
    prefix, kind = deviation["subject"], deviation["kind"]
    machine = loss.evidence.topology.by_name.get(place.node)
    is_static = machine and machine.kind == "router" and not machine.speaks_bgp
    if kind == "foreign-route" and (is_static or deviation.get("table") not in ("main", "local")):
        return _Guilt.NONE  # the router's configuration, or the matter of an ip rule
    if loss.reason == "martian" and place == loss.place and is_within(loss.source, prefix):
        return _Guilt.CERTAIN if kind != "foreign-rule" else _Guilt.LIKELY
    for step, address in loss.lookups_at(place):
        route = step["route"]
        if kind == "foreign-rule":
            is_taken = step["event"] == "ip-rule" and step["note"] == deviation["found"]
        elif route is None:
            is_taken = step["event"] == "drop"
        elif kind == "route":
            is_taken = int(route["dst"].partition("/")[2]) <= int(prefix.partition("/")[2])
        else:
            is_local = kind == "foreign-address" and route["type"] == "local"
            is_taken = is_local or route["dst"] == prefix
        if is_taken and is_within(address, prefix):
            return _Guilt.POSSIBLE if loss.has_reached(address, step) else _Guilt.LIKELY
    if kind in ("foreign-route", "foreign-address") and prefix in loss.learned:
        return _Guilt.POSSIBLE
    # Kernels also look up a packet's source and next hop, and sockets their destination.
    is_checked = loss.reason in ("neigh_failed", "not-sent") or loss.depends_on_rules
    return _Guilt(is_checked and any(is_within(each, prefix) for each in loss.addresses))


def _rules(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> _Guilt:
    is_consulted = deviation["kind"] == "rules" or (place == loss.place and loss.rule is not None)
    return _Guilt(loss.depends_on_rules and is_consulted and bool(loss.steps_at(place)))


_JUDGES: Final[Mapping[str, Callable[[Loss, NetworkNamespace, Mismatch], _Guilt]]] = {
    "sysctl": _sysctl,
    "mtu": _without_ipv6,
    **dict.fromkeys(("missing", "down", "master", "address", "tunnel"), _device),
    **dict.fromkeys(("mac", "hairpin"), _link_layer),
    **dict.fromkeys(("neighbour", "fdb"), _tunnel_entry),
    **dict.fromkeys(("route", "ip-rule"), _routing),
    **dict.fromkeys(("foreign-route", "foreign-rule", "foreign-address"), _routing),
    **dict.fromkeys(("rules", "set"), _rules),
}
