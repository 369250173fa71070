"""Describes kernel state that is foreign, or that is wanted and missing, with its repair."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import log_of
from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES, version_of
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.objects import kubectl
from podwire.emulator.diagnosis.core.obstacle import (
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.diagnosis.core.places import is_router, place_at
from podwire.emulator.host.control.wants import BRIDGE_FILTERING_OF

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Mismatch

# By ``key_of``: the texts for something missing, and for something wrong.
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
_CONSEQUENCES: Final = {
    "mtu": "packets that fit only the larger MTU can be lost",
    "hairpin": "the pod {pod} cannot reach itself through a Service",
    "rules": "packets that depend on them are not forwarded or translated",
}


def deviations_at(place: NetworkNamespace, evidence: Evidence) -> list[Mismatch]:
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


def _remedy(commands: str, node: str, pod: Object | None, evidence: Evidence) -> str:
    """Return the remedy with these commands; without any, a pod needs a new network."""
    if commands:
        return f"Repair it: {commands}"
    if pod is None:
        log = log_of(node, is_supervised=evidence.is_supervised)
        return f"Check the daemon's settings and the node's log: {log}"
    if pod["metadata"].get("ownerReferences"):
        return f"Recreate the pod: {kubectl('delete', pod, 'pod')}"
    manifest = kubectl("get", pod, "pod", "-o", "json")
    return f"Recreate the pod: {manifest} | kubectl replace --force -f -"


def describe(
    place: NetworkNamespace, deviation: Mismatch, evidence: Evidence, so: str = ""
) -> Finding:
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
    commands = (str(each.command(repair)) for each in (place, *alike)[:MAX_REPAIRED] if repair)
    remedy = _remedy(" && ".join(commands), place.node, place.pod, evidence)
    kind = kind or FindingKind.of(f"{deviation['kind']}-mismatch")
    found = place.finding(kind, Depth.KERNEL, sentence(place, deviation), remedy, so=so)
    return replace(found, effects=tuple(f"{sentence(each, deviation)}." for each in alike))


def mismatches(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Add what kernels lack to the effects of ``roots``, and yield the rest."""
    for name, node in evidence.nodes.items():
        if not node["mismatches"] or name in evidence.starting:
            continue
        own = [root for root in roots if name in root.nodes or name in root.peers]
        groups: dict[tuple[str, str], list[Mismatch]] = {}
        changed = {each["subject"] for each in node["mismatches"] if key_of(each) == "mac"}
        for each in node["mismatches"]:
            if each["kind"] in ("sysctl", "route", "shadow") and is_router(evidence, name):
                continue  # reported with the paths that it breaks
            root = next((root for root in own if _explains(root, name, each)), None)
            if root is not None:
                root.deviations.append(each)
                # What the machine itself wants is the obstacle.
                root.add_effects([f"{sentence(name, each)}."] * (each["daemon"] != "node"))
            elif each["kind"] == "neighbour" and each.get("device") in changed:
                # A new MAC address flushes a device's neighbors.
                groups.setdefault(("mac", each["device"]), []).append(each)
            else:
                subject = "" if each["peer"] or each["kind"] == "rules" else each["subject"]
                if each["kind"] == "shadow":
                    subject = each["found"]
                groups.setdefault((key_of(each), subject), []).append(each)
        yield from (_obstacle(evidence, name, each) for each in groups.values())


def obstacle_for(
    place: NetworkNamespace, deviation: Mismatch, found: Sequence[Obstacle]
) -> Obstacle | None:
    """Return the obstacle that already reports or explains a deviation, or None."""

    def is_same(other: Mismatch) -> bool:
        if not place.is_machine:  # the two ends of a veth go together
            is_gone = deviation["aspect"] == other["aspect"] == "missing"
            return is_gone and other["pod"] in place.state.get("assigned", ())
        is_shadow = other["kind"] == "shadow" and other["repair"] == deviation["repair"]
        return is_shadow or other == deviation

    own = (each for each in found if place.node in each.nodes or place.node in each.peers)
    return next((each for each in own if any(map(is_same, each.deviations))), None)


def _explains(root: Obstacle, name: str, mismatch: Mismatch) -> bool:
    """Return whether an obstacle is why a daemon's state is not in a node's kernel."""
    if root.daemon:
        return root.daemon == mismatch["daemon"]
    if root.finding.kind in (FindingKind.NIC_DOWN, FindingKind.NIC_ADDRESS):
        return name in root.nodes and (mismatch["daemon"] == "node" or mismatch["kind"] == "route")
    # The kernel rejected what an unworkable setting made the daemon want.
    return root.finding.depth is Depth.CONFIGURATION and bool(mismatch["reason"]) and not root.pods


def _obstacle(evidence: Evidence, name: str, group: Sequence[Mismatch]) -> Obstacle:
    # Without kube-proxy's rules, a client fails first.
    first, *others = sorted(group, key=lambda each: each["daemon"] != "kube-proxy")
    key, daemon = key_of(first), first["daemon"]
    peers = frozenset(each["peer"] for each in group) - {""}
    # A pod's device is known by one of its addresses, in both versions.
    view = evidence.of_version(version_of(first["pod"])) if first["pod"] else evidence
    pod = view.pods_by_address.get(first["pod"])
    pod_name = pod["metadata"]["name"] if pod else first["pod"]
    breaks, consequence = Breaks.PODS, "its pods and those on other nodes cannot communicate"
    if daemon == "kube-proxy" and key == "rules":
        breaks, consequence = Breaks.SERVICES, "connections to Services fail there"
    elif key in _CONSEQUENCES:
        breaks, consequence = Breaks.NOTHING, _CONSEQUENCES[key].format(pod=pod_name)
    elif any(first["subject"] == sysctl for sysctl, _ in BRIDGE_FILTERING_OF.values()):
        breaks, consequence = Breaks.NOTHING, "replies between its pods bypass Service translation"
    elif pod_name:
        breaks, consequence = Breaks.NOTHING, f"the pod {pod_name} is unreachable"
    elif peers:
        consequence = f"it cannot reach the pods on {listed(peers)}"
    repairs = [e["repair"] for e in (first, *others) if e["repair"] and key_of(e) == key]
    is_restartable = key != "shadow" and daemon in evidence.nodes[name]["daemons"]
    if is_restartable and len(set(repairs)) > MAX_NAMES:
        repairs = [f"systemctl restart {daemon}"]
    remedy = _remedy(on_node(name, map(reported, repairs[:MAX_REPAIRED])), name, pod, evidence)
    kind, cause = FindingKind.of(f"{first['kind']}-mismatch"), sentence(name, first)
    peer = first["peer"] if len(peers) == 1 else ""
    finding = about_machine(kind, Depth.KERNEL, name, cause, remedy, peer, consequence)
    finding = replace(finding, effects=tuple(f"{sentence(name, each)}." for each in others))
    finding = replace(finding, is_note=all(map(is_larger_mtu, group)))
    return Obstacle(finding, breaks, frozenset([name]), peers, deviations=[*group])
