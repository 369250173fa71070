"""Describes a deviation: kernel state that is foreign, or that is wanted and missing or different.

Nodes report deviations as ``Mismatch`` values in two places.  ``NodeState.mismatches`` is what the
daemons want; ``mismatches.py`` turns them into obstacles.
``NamespaceState.deviations`` is everything else, most of it harmless, so it is described only after
a check or a lost packet has pointed to it.  ``relevance.py`` decides which are only notes.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.machine_changes import (
    has_removals,
    origin_of,
    repetitions,
    undo_everywhere,
    undo_line,
)
from podwire.diagnosis.core.model.families import DEFAULT_ROUTES
from podwire.diagnosis.core.model.finding import Depth, FindingKind, removing
from podwire.diagnosis.core.model.obstacle import MAX_REPAIRED, reported
from podwire.diagnosis.core.routing.deletions import removal_at, undo_of
from podwire.diagnosis.core.views.objects import recreation
from podwire.diagnosis.core.views.places import place_at
from podwire.emulator.base.commands import reading_log
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding, Removal
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Mismatch

# By ``_topic``: the texts for something missing, and for something wrong.
_TEXTS: Final = {
    "missing": ("{at} has lost {subject}", ""),
    "down": ("", "{at}'s device {subject} is down"),
    "mac": ("", "{at}'s {subject} has the MAC address {found} instead of {wanted}"),
    "tunnel": ("", "{at}'s {subject} uses {found} instead of {wanted}"),
    "mtu": ("", "{at}'s {subject} has MTU {found} instead of {wanted}"),
    "master": ("{at}'s {subject} is not attached to {wanted}", ""),
    "hairpin": ("", "Hairpin mode is off on {at}'s {subject}"),
    "address": ("{at} has lost its address {wanted} on {subject}", ""),
    "sysctl": ("", "{subject} is {found} on {at} instead of {wanted}"),
    "route": ("{at} lacks the route to {subject}", "{at} routes {subject} wrongly ({found})"),
    "default": ("{at} has no default route", "{at}'s default route is wrong ({found})"),
    "shadow": ("", "On {at}, '{found}' overrides the route to {subject}"),
    "neighbour": (
        "{at} lacks the neighbor entry for {subject}",
        "{at} has the MAC address {found} for {subject} instead of {wanted}",
    ),
    "fdb": (
        "{at} lacks the forwarding entry of its tunnel to {wanted}",
        "{at}'s tunnel leads to {found} instead of {wanted}",
    ),
    "rules": (
        "{at}'s table {subject} lacks {daemon}'s {wanted}",
        "{at}'s table {subject} still has a former pod's rule {found}",
    ),
    "set": ("{at}'s ipset {subject} lacks {wanted}", "{at}'s ipset {subject} has a stray {found}"),
    "ip-rule": ("{at} lacks the ip rule '{wanted}'", ""),
    "foreign-route": ("", "{at} has the stray route '{found}'"),
    "foreign-rule": ("", "{at} has the stray ip rule '{found}'"),
    "foreign-address": ("", "{at} has the stray address {found} on {device}"),
}
# By ``_topic``, or by the last word of a sysctl.
_KINDS: Final = {
    "missing": FindingKind.DEVICE_MISSING,
    "down": FindingKind.DEVICE_DOWN,
    "mtu": FindingKind.MTU,
    "address": FindingKind.ADDRESS_MISSING,
    "foreign-address": FindingKind.STRAY_ADDRESS,
    "set": FindingKind.RULES_MISMATCH,
    "rp_filter": FindingKind.RP_FILTER,
    **dict.fromkeys(("route", "default", "ip-rule"), FindingKind.ROUTE_MISSING),
    **dict.fromkeys(("foreign-route", "foreign-rule"), FindingKind.STRAY_ROUTE),
    **dict.fromkeys(("ip_forward", "forwarding"), FindingKind.NOT_FORWARDING),
    **dict.fromkeys(("ip_default_ttl", "hop_limit"), FindingKind.TTL_EXPIRED),
    **dict.fromkeys(("icmp_echo_ignore_all", "echo_ignore_all"), FindingKind.PINGS_IGNORED),
}
# Unlike for a route, the kernel does not record whether a user has added these.
_OF_UNKNOWN_AUTHOR: Final = ("foreign-address", "foreign-rule")


def deviations_at(place: NetworkNamespace, evidence: Evidence) -> list[Mismatch]:
    """Return how a namespace differs from what is wanted there."""
    of_daemons = evidence.nodes[place.node]["mismatches"] if place.is_machine else []
    others = place.state["deviations"]
    if evidence.has_custom_network:
        # What no user's command has added may be the network's own, undeclared state.
        others = [
            each
            for each in others
            if each["kind"] not in _OF_UNKNOWN_AUTHOR or origin_of(each, place.key, evidence)
        ]
    return [*of_daemons, *others]


def key_of(deviation: Mismatch) -> str:
    """Return the kind of a deviation, or for a device the aspect that differs, such as "mtu"."""
    return deviation["aspect"] or deviation["kind"]


def is_lost(deviation: Mismatch) -> bool:
    """Return whether a deviation is a device, an address or a route that is gone or down."""
    key = key_of(deviation)
    return key in ("missing", "down", "address") or (key == "route" and not deviation["found"])


def _topic(deviation: Mismatch) -> str:
    """Return the key of a deviation, or "default" for a default route."""
    if deviation["kind"] == "route" and deviation["subject"] in DEFAULT_ROUTES.values():
        return "default"
    return key_of(deviation)


def sentence(at: object, deviation: Mismatch) -> str:
    """Return what is wrong at a machine or in a namespace, without a period."""
    if_missing, if_wrong = _TEXTS.get(_topic(deviation), ("", ""))
    if deviation["found"] and if_wrong:
        template = if_wrong
    else:
        template = if_missing or "{at} lacks {daemon}'s {subject}"
    fields = {**deviation, "at": at, "wanted": deviation["wanted"] or "empty"}
    text = template.format_map(fields)
    if _topic(deviation) == "route" and deviation["table"] and not deviation["found"]:
        text += f" in table {deviation['table']}"
    text += table_route_clause(deviation)
    if deviation["reason"]:
        text += f" ({deviation['reason']})"
    return text


def table_route_clause(deviation: Mismatch) -> str:
    """Return the words that name the route to which an overriding ip rule leads, or ""."""
    route = deviation["table_route"]
    return f" by the route '{route}' in its table" if route else ""


def remedy_with(commands: str, node: str, pod: Object | None, evidence: Evidence) -> str:
    """Return the remedy with these commands; without any, a pod needs a new network."""
    if commands:
        return Remedy("Repair it", commands)
    if pod is None:
        advice = "Check the daemon's settings and the node's log"
        return reading_log(advice, node, is_supervised=evidence.is_supervised)
    return Remedy("Recreate the pod", recreation(pod), purpose="new-pod")


def describe(
    place: NetworkNamespace, deviation: Mismatch, evidence: Evidence, so: str = ""
) -> Finding:
    """Return the finding for a deviation; its command also covers other machines that have it.

    ``so`` is the consequence, if the caller knows one.
    """
    others = _other_machines_with(deviation, place, evidence)
    commands = []
    if repair := reported(deviation["repair"]):
        for affected in (place, *others)[:MAX_REPAIRED]:
            commands.append(str(affected.command(repair)))
    # The cluster file does not know what a user had built, such as a route or a larger MTU.
    origin = origin_of(deviation, place.key, evidence)
    origins = (origin_of(deviation, each.key, evidence) for each in (place, *others)[:MAX_REPAIRED])
    undone = [each for each in origins if each] if origin and commands else []
    if origin and origin.change["undo"] and has_removals(origin, evidence):
        commands = [undo_everywhere(place.node, origin.change, evidence)]
        undone = [origin, *repetitions(place.node, origin.change, evidence)]
        if origin.is_removal and key_of(deviation) in ("sysctl", "mtu", "ip-rule"):
            deviation = {**deviation, "wanted": origin.effect["before"].removeprefix("mtu ")}
    elif origin and origin.change["undo"] and _is_one_of_lost_routes(place, deviation, origin):
        commands = [undo_line(place.node, origin.change)]

    finding = place.finding(
        _kind(deviation, place),
        Depth.KERNEL,
        sentence(place, deviation),
        remedy_with(" && ".join(commands), place.node, place.pod, evidence),
        so=so or _default_consequence(deviation),
    )
    removal = removal_for(place, deviation, evidence) or undo_of(undone, evidence)
    finding = removing(finding, removal)
    return replace(finding, effects=tuple(f"{sentence(other, deviation)}." for other in others))


def removal_for(place: NetworkNamespace, deviation: Mismatch, evidence: Evidence) -> Removal | None:
    """Return what the remedy of ``describe`` deletes; None if it restores something."""
    origin = origin_of(deviation, place.key, evidence)
    if origin and origin.change["undo"] and has_removals(origin, evidence):
        return None
    affected = (place, *_other_machines_with(deviation, place, evidence))
    return removal_at(affected[:MAX_REPAIRED], deviation, evidence)


def _is_one_of_lost_routes(place: NetworkNamespace, deviation: Mismatch, origin: Made) -> bool:
    """Return whether a pod has lost a route together with others, such as that to its gateway."""
    if place.is_machine or deviation["kind"] != "route" or deviation["found"]:
        return False
    effects = origin.change["effects"]
    return sum(each["kind"] == "route" and not each["after"] for each in effects) > 1


def _other_machines_with(
    deviation: Mismatch, place: NetworkNamespace, evidence: Evidence
) -> list[NetworkNamespace]:
    """Return the other machines that have a machine's deviation; a pod's is never shared."""
    if not place.is_machine:
        return []
    others = []
    for name in evidence.nodes:
        if name == place.node:
            continue
        other = place_at(evidence, name)
        if other and deviation in deviations_at(other, evidence):
            others.append(other)
    return others


def _kind(deviation: Mismatch, place: NetworkNamespace) -> FindingKind:
    topic = _topic(deviation)
    if topic == "default" and place.is_machine:
        return FindingKind.NO_DEFAULT_ROUTE
    if topic == "mtu" and deviation["reason"]:
        # An MTU has a reason if it is so small that the device has lost its IPv6 addresses.
        return FindingKind.ADDRESS_MISSING
    if topic == "sysctl":
        topic = deviation["subject"].rpartition(".")[2]
    return _KINDS.get(topic) or FindingKind.of(f"{deviation['kind']}-mismatch")


def _default_consequence(deviation: Mismatch) -> str:
    topic = _topic(deviation)
    if topic == "mtu" and not deviation["reason"]:
        limit = min(int(deviation["found"]), int(deviation["wanted"]))
        return f"packets over {limit} bytes can be lost while small ones pass"
    if topic == "default":
        return "it reaches nothing outside its own subnets"
    return ""


def obstacle_for(
    place: NetworkNamespace, deviation: Mismatch, found: Sequence[Obstacle]
) -> Obstacle | None:
    """Return the first of the obstacles ``found`` that reports or explains a deviation, or None."""
    for obstacle in found:
        if not obstacle.involves(place.node):
            continue
        for known in obstacle.deviations:
            if _is_same_fault(place, deviation, known):
                return obstacle
    return None


def _is_same_fault(place: NetworkNamespace, deviation: Mismatch, known: Mismatch) -> bool:
    """Return whether a deviation in a namespace is the fault that its machine has ``known``."""
    if not place.is_machine:
        # The two ends of a veth disappear together.
        are_both_gone = deviation["aspect"] == known["aspect"] == "missing"
        return are_both_gone and known["pod"] in place.state["assigned"]
    # A foreign route is also reported as the shadow of each wanted route that it overrides.
    is_shadow = known["kind"] == "shadow" and known["repair"] == deviation["repair"]
    return is_shadow or known == deviation
