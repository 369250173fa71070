"""Describes kernel state that is foreign, or that is wanted and missing, with its repair."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import log_of
from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.objects import kubectl
from podwire.emulator.diagnosis.core.obstacle import MAX_REPAIRED, reported
from podwire.emulator.diagnosis.core.places import place_at

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Mismatch

# By ``key_of``: the texts for something missing, and for something wrong.
_TEXTS: Final = {
    "missing": ("{at} has lost {subject}", ""),
    "down": ("", "{at}'s device {subject} is down"),
    "mac": ("", "{at}'s {subject} has the MAC address {found} instead of {wanted}"),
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
    "rules": ("{at}'s table {subject} lacks {daemon}'s {wanted}", ""),
    "set": ("{at}'s ipset {subject} lacks {wanted}", "{at}'s ipset {subject} has a stray {found}"),
    "ip-rule": ("{at} lacks the ip rule '{wanted}'", ""),
    "foreign-route": ("", "{at} has the stray route '{found}'"),
    "foreign-rule": ("", "{at} has the stray ip rule '{found}'"),
    "foreign-address": ("", "{at} has the stray address {found} on {device}"),
}
# By ``key_of``, or by the last word of a sysctl.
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


def deviations_at(place: Place, evidence: Evidence) -> list[Mismatch]:
    """Return how a namespace differs from what is wanted there."""
    of_daemons = evidence.nodes[place.node]["mismatches"] if place.is_machine else []
    return [*of_daemons, *place.state.get("deviations", ())]


def key_of(deviation: Mismatch) -> str:
    """Return the kind of a deviation, or the aspect of a device."""
    return deviation["aspect"] or deviation["kind"]


def is_larger_mtu(deviation: Mismatch) -> bool:
    """Whether a device accepts larger packets than intended, which alone harms nothing."""
    return key_of(deviation) == "mtu" and int(deviation["found"]) > int(deviation["wanted"])


def _topic(deviation: Mismatch) -> str:
    is_default = deviation["kind"] == "route" and deviation["subject"] in DEFAULT_ROUTES.values()
    return "default" if is_default else key_of(deviation)


def sentence(at: object, deviation: Mismatch) -> str:
    """Return what is wrong at a machine or place, without a period."""
    missing, wrong = _TEXTS.get(_topic(deviation), ("", ""))
    text = (wrong if deviation["found"] else "") or missing or "{at} lacks {daemon}'s {subject}"
    reason = f" ({deviation['reason']})" if deviation["reason"] else ""
    return text.format(at=at, **{**deviation, "wanted": deviation["wanted"] or "empty"}) + reason


def recreating(pod: Object) -> str:
    """Return the remedy that gives a pod a new network, also if no controller would replace it."""
    if pod["metadata"].get("ownerReferences"):
        return f"Recreate the pod: {kubectl('delete', pod, 'pod')}"
    manifest = kubectl("get", pod, "pod", "-o", "json")
    return f"Recreate the pod: {manifest} | kubectl replace --force -f -"


def describe(place: Place, deviation: Mismatch, evidence: Evidence, so: str = "") -> Finding:
    """Return the finding for a deviation; its command also covers other machines that have it."""
    topic = _topic(deviation)
    kind = _KINDS.get(deviation["subject"].rpartition(".")[2] if topic == "sysctl" else topic)
    if topic == "default" and place.is_machine:
        kind = FindingKind.NO_DEFAULT_ROUTE
    if topic == "mtu" and deviation["reason"]:
        kind = FindingKind.ADDRESS_MISSING
    elif topic == "mtu" and not is_larger_mtu(deviation):
        so = so or f"packets over {deviation['found']} bytes can be lost while small ones pass"
    elif topic == "default":
        so = so or "it reaches nothing outside its own subnets"
    others = (place_at(evidence, name) for name in evidence.nodes if name != place.node)
    alike = [
        e for e in others if place.is_machine and e and deviation in deviations_at(e, evidence)
    ]
    repair = reported(deviation["repair"])
    if repair:
        commands = (each.command(repair) for each in (place, *alike)[:MAX_REPAIRED])
        remedy = f"Repair it: {' && '.join(map(str, commands))}"
    elif place.pod is not None:
        remedy = recreating(place.pod)
    else:
        remedy = f"Check the log: {log_of(place.node, is_supervised=evidence.is_supervised)}"
    kind = kind or FindingKind.of(f"{deviation['kind']}-mismatch")
    found = place.finding(kind, Depth.KERNEL, sentence(place, deviation), remedy, so=so)
    return replace(found, effects=tuple(f"{sentence(each, deviation)}." for each in alike))
