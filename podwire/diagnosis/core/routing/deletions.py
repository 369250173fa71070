"""Predicts what happens when a remedy deletes a user's route, ip rule or address.

Such a remedy is tried before it is offered (``flows/removal_trials.py``).  But daemons and neighbor
caches do not react to a trial, so their reaction is derived from the state:

- BGP withdraws a prefix that nothing else announces.  The trial hides those routes too.
- If the prefix has a rightful origin as well, or the route has replaced another, a daemon installs
  a route that does not exist now.  If the address has a rightful owner, neighbors learn that one's
  MAC address again.  The conflict itself is then the evidence: the removal ``needs_reaction``.
- A route that has made BIRD discard the subnets behind a next hop also ``needs_reaction``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.machine_changes import origin_of
from podwire.diagnosis.core.model.finding import Removal
from podwire.diagnosis.core.model.obstacle import reported
from podwire.diagnosis.core.views.places import place_at, places, route_to
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Mismatch

_OF_USERS: Final = ("foreign-route", "foreign-rule", "foreign-address", "shadow")


def removal_at(
    affected: Sequence[NetworkNamespace], deviation: Mismatch, evidence: Evidence
) -> Removal | None:
    """Return what a deviation's repair deletes in namespaces; None if it is no deletion."""
    repair = reported(deviation["repair"])
    if deviation["kind"] not in _OF_USERS or "del" not in repair[:4]:
        return None
    deletions = tuple(place.deletion(repair) for place in affected)
    if "rule" in repair[:3]:
        return Removal(deletions)
    prefix = deviation["subject"]
    if deviation["kind"] == "shadow":
        prefix = next((word for word in repair if "/" in word), prefix)
    origin = origin_of(deviation, affected[0].key, evidence)
    has_replaced = origin is not None and bool(origin.effect["before"])
    if has_replaced or _has_rightful_owner(deviation, evidence):
        return Removal(deletions, needs_reaction=True)
    if any(discarded_subnets(place, deviation, evidence) for place in affected):
        return Removal(deletions, needs_reaction=True)
    learners = evidence.derived(_learners).get(prefix, [])
    if learners and _has_rightful_origin(prefix, evidence):
        return Removal(deletions, needs_reaction=True)
    withdrawals = (place.deletion(f"ip route del {prefix} proto bird") for place in learners)
    return Removal(deletions, withdrawals=tuple(withdrawals))


def undo_of(changes: Sequence[Made], evidence: Evidence) -> Removal | None:
    """Return what the undo of replaced routes deletes; None if the changes are of another kind."""
    deletions = []
    for made in changes:
        place = place_at(evidence, made.node, made.netns)
        if place is None or not made.has_replaced_route:
            return None
        deletions.append(place.deletion(("ip", "route", "del", *made.effect["after"].split(" "))))
    return Removal(tuple(deletions), undone=tuple(made.key for made in changes))


def discarded_subnets(place: NetworkNamespace, route: Mismatch, evidence: Evidence) -> list[str]:
    """Return the subnets that BIRD discards because a user's route discards their next hop."""
    if route["kind"] != "foreign-route" or route["table"] != "main" or route["device"]:
        return []
    main = [each for each in place.state["routes"] if each["table"] == "main"]
    discarded = {e["dst"] for e in main if e["protocol"] == "bird" and e["type"] != "unicast"}
    subnets = []
    for ip, peer in evidence.topology.by_address.items() if discarded else ():
        used = dig(route_to(format_ip(ip), main), "dst")
        if used == route["subject"] and peer.name != place.node and peer.name in evidence.nodes:
            subnets += [each for each in evidence.nodes[peer.name]["subnets"] if each in discarded]
    return subnets


def announced_from(
    place: NetworkNamespace, deviation: Mismatch, evidence: Evidence
) -> tuple[NetworkNamespace, Mismatch] | None:
    """Return the user's route on another machine with which BGP has replaced a wanted route."""
    prefix = deviation["subject"]
    if deviation["kind"] != "route" or not deviation["found"] or not deviation["pod"]:
        return None
    if all(each.key != place.key for each in evidence.derived(_learners).get(prefix, ())):
        return None
    for other in (each for each in places(evidence) if each.is_machine):
        for each in other.state["deviations"]:
            is_added = each["kind"] == "foreign-route" and each["table"] == "main"
            if is_added and each["subject"] == prefix:
                return other, each
    return None


def _learners(evidence: Evidence) -> dict[str, list[NetworkNamespace]]:
    """Return the machines that have a route from BGP, by its prefix."""
    learners: dict[str, list[NetworkNamespace]] = {}
    for place in places(evidence):
        routes = (each for each in place.state["routes"] if each["table"] == "main")
        for prefix in {each["dst"] for each in routes if each["protocol"] == "bird"}:
            learners.setdefault(prefix, []).append(place)
    return learners


def _has_rightful_origin(prefix: str, evidence: Evidence) -> bool:
    """Return whether a machine has a prefix for another reason than BGP or a user's command."""
    # The route to a pod may already have given way to the announced one.
    address, _, length = prefix.partition("/")
    if length == ("32" if evidence.version == 4 else "128") and address in evidence.pods_by_address:
        return True
    for place in places(evidence):
        if not place.is_machine:
            continue
        if prefix in evidence.nodes[place.node]["subnets"]:
            return True
        routes = (each for each in place.state["routes"] if each["dst"] == prefix)
        is_added = any(each["subject"] == prefix for each in place.state["deviations"])
        if not is_added and any(each["protocol"] != "bird" for each in routes):
            return True
    return False


def _has_rightful_owner(deviation: Mismatch, evidence: Evidence) -> bool:
    """Return whether a user's address is also that of a pod, or of a machine's NIC."""
    if deviation["kind"] != "foreign-address":
        return False
    address = deviation["found"].partition("/")[0]
    for place in places(evidence):
        for device in place.devices_with(address):
            is_resolved = device["kind"] == "underlay" or not place.is_machine
            if is_resolved and address not in place.added_addresses:
                return True
    return False
