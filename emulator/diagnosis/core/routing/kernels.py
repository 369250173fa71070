"""Reports what daemons want and kernels lack, unless an obstacle explains it."""

from __future__ import annotations

from dataclasses import replace
from itertools import product
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import log_of
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine, causing
from podwire.emulator.diagnosis.core.obstacle import (
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.diagnosis.core.places import is_router, nics_of
from podwire.emulator.diagnosis.core.routing.deviations import (
    is_larger_mtu,
    key_of,
    recreating,
    sentence,
)
from podwire.emulator.host.control.wants import BRIDGE_FILTERING_OF

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Mismatch

_OF_NICS: Final = {
    FindingKind.NIC_DOWN: "down",
    FindingKind.NIC_ADDRESS: "address",
    FindingKind.MTU: "mtu",
}
_CONSEQUENCES: Final = {
    "mtu": "packets that fit only the larger MTU can be lost",
    "hairpin": "the pod {pod} cannot reach itself through a Service",
    "rules": "packets that depend on them are not forwarded or translated",
}


def mismatches(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Add what kernels lack to the effects of ``roots``, and yield the rest."""
    for name, node in evidence.nodes.items():
        lacking = node["namespaces"][0].get("deviations", ())
        if not (node["mismatches"] or lacking) or name in evidence.starting:
            continue
        own = [root for root in roots if name in root.nodes or name in root.peers]
        for nic, each in product(own, lacking):
            if nic.finding.node == name and nic.finding.kind in _OF_NICS:
                _complete(nic, each, evidence)
        groups: dict[tuple[str, str], list[Mismatch]] = {}
        for each in node["mismatches"]:
            if each["kind"] in ("sysctl", "route", "shadow") and is_router(evidence, name):
                continue  # reported with the paths that it breaks
            root = next((root for root in own if _explains(root, name, each)), None)
            if root is not None:
                root.deviations.append(each)
                # What the machine itself wants is the obstacle.
                root.add_effects([f"{sentence(name, each)}."] * (each["daemon"] != "node"))
            else:
                subject = "" if each["peer"] or each["kind"] == "rules" else each["subject"]
                if each["kind"] == "shadow":
                    subject = each["found"]
                groups.setdefault((key_of(each), subject), []).append(each)
        # A new MAC address flushes a device's neighbors.
        changed = next((group for key, group in groups.items() if key[0] == "mac"), None)
        found = None if changed is None else _obstacle(evidence, name, changed)
        for (kind, _), group in groups.items():
            if found is not None and kind == "neighbour":
                found.add_effects(f"{sentence(name, each)}." for each in group)
                found.deviations += group
            elif found is not None and group is changed:
                yield found
            else:
                yield _obstacle(evidence, name, group)


def _complete(nic: Obstacle, deviation: Mismatch, evidence: Evidence) -> None:
    """Give a failed interface the node's repair, which covers everything that went with it."""
    found, name = nic.finding, nic.finding.node
    is_lost = found.kind == FindingKind.NIC_ADDRESS and evidence.version == 6
    if (
        is_lost
        and deviation["reason"]
        and deviation.get("device") in ("", *nics_of(evidence, name))
    ):
        problem = sentence(name, deviation)
        found = causing(replace(found, problem=problem, cause=f"{problem}."), found.consequence)
    elif _OF_NICS[found.kind] != key_of(deviation):
        return
    remedy = f"Restore it: {on_node(name, [reported(deviation['repair'])])}"
    nic.finding = replace(found, remedy=remedy)
    nic.deviations.append(deviation)


def obstacle_for(place: Place, deviation: Mismatch, found: Sequence[Obstacle]) -> Obstacle | None:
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
    if is_router(evidence, name):
        breaks, consequence = Breaks.NOTHING, "it does not forward packets as intended"
    elif daemon == "kube-proxy" and key == "rules":
        breaks, consequence = Breaks.SERVICES, "connections to Services fail there"
    elif key in _CONSEQUENCES:
        breaks, consequence = Breaks.NOTHING, _CONSEQUENCES[key].format(pod=pod_name)
    elif any(first["subject"] == sysctl for sysctl, _ in BRIDGE_FILTERING_OF.values()):
        breaks, consequence = Breaks.NOTHING, "replies between its pods bypass Service translation"
    elif pod_name:
        breaks, consequence = Breaks.NOTHING, f"the pod {pod_name} is unreachable"
    elif peers:
        consequence = f"it cannot reach the pods on {listed(peers)}"
    repairs = [each["repair"] for each in (first, *others) if each["repair"]]
    if (
        len(set(repairs)) > MAX_NAMES
        and key != "shadow"
        and daemon in evidence.nodes[name]["daemons"]
    ):
        repairs = [f"systemctl restart {daemon}"]
    remedy = f"Repair it: {on_node(name, map(reported, repairs[:MAX_REPAIRED]))}"
    if not repairs and pod:
        remedy = recreating(pod)
    elif not repairs:
        log = log_of(name, is_supervised=evidence.is_supervised)
        remedy = f"Check {daemon}'s settings and the node's log: {log}"
    kind, cause = FindingKind.of(f"{first['kind']}-mismatch"), sentence(name, first)
    peer = first["peer"] if len(peers) == 1 else ""
    finding = about_machine(kind, Depth.KERNEL, name, cause, remedy, peer, consequence)
    finding = replace(finding, effects=tuple(f"{sentence(name, each)}." for each in others))
    finding = replace(finding, is_note=all(map(is_larger_mtu, group)))
    return Obstacle(finding, breaks, frozenset([name]), peers, deviations=[*group])
