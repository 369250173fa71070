"""Reports what daemons want and kernels lack, unless an obstacle explains it."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command, log_of
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    MAX_NAMES,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.diagnosis.core.places import is_router
from podwire.emulator.host.control.wants import BRIDGE_FILTERING_OF

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Mismatch

# By kind, or by the aspect of a device: the texts for something missing, and for something wrong.
_TEXTS: Final = {
    "missing": ("{node} has lost {subject}", ""),
    "down": ("", "{node}'s device {subject} is down"),
    "mac": ("", "{node}'s {subject} has the MAC address {found}, but {daemon} announces {wanted}"),
    "mtu": ("", "{node}'s {subject} has MTU {found} instead of {wanted}"),
    "master": ("{node}'s {subject} is not attached to {wanted}", ""),
    "hairpin": ("", "Hairpin mode is off on {node}'s {subject}"),
    "address": ("{node}'s {subject} lacks its address {wanted}", ""),
    "sysctl": ("", "{subject} is {found} on {node} instead of {wanted}"),
    "route": ("{node} lacks the route to {subject}", "{node} routes {subject} wrongly ({found})"),
    "shadow": ("", "On {node}, '{found}' overrides the route to {subject}"),
    "neighbour": (
        "{node} lacks the neighbor entry for {subject}",
        "{node} has the MAC address {found} for {subject} instead of {wanted}",
    ),
    "fdb": (
        "{node} lacks the forwarding entry of its tunnel to {wanted}",
        "{node}'s tunnel leads to {found} instead of {wanted}",
    ),
    "rules": ("{node}'s table {subject} lacks {daemon}'s {wanted}", ""),
}
_CONSEQUENCES: Final = {
    "mtu": "packets that fit only the larger MTU can be lost",
    "hairpin": "the pod {pod} cannot reach itself through a Service",
    "rules": "packets that depend on them are not forwarded or translated",
}


def mismatches(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Add what kernels lack to the effects of ``roots``, and yield the rest."""
    for name, node in evidence.nodes.items():
        if not node["mismatches"] or name in evidence.starting:
            continue
        own = [root for root in roots if name in root.nodes or name in root.peers]
        groups: dict[tuple[str, str], list[Mismatch]] = {}
        for each in node["mismatches"]:
            if each["kind"] in ("sysctl", "route", "shadow") and is_router(evidence, name):
                continue  # reported with the paths that it breaks
            root = next((root for root in own if _explains(root, name, each)), None)
            if root is not None and each["daemon"] == "node":
                continue  # the obstacle itself
            if root is not None:
                root.add_effects([f"{_describe(name, each)}."])
            else:
                subject = "" if each["peer"] or each["kind"] == "rules" else each["subject"]
                if subject and each["kind"] == "shadow":
                    subject = each["found"]
                groups.setdefault((each["aspect"] or each["kind"], subject), []).append(each)
        # A new MAC address flushes a device's neighbors.
        changed = next((group for key, group in groups.items() if key[0] == "mac"), None)
        found = None if changed is None else _obstacle(evidence, name, changed)
        for (kind, _), group in groups.items():
            if found is not None and kind == "neighbour":
                found.add_effects(f"{_describe(name, each)}." for each in group)
            elif found is not None and group is changed:
                yield found
            else:
                yield _obstacle(evidence, name, group)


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
    key, daemon = first["aspect"] or first["kind"], first["daemon"]
    peers = frozenset(each["peer"] for each in group) - {""}
    # A pod's device is known by one of its addresses, in both versions.
    view = evidence.of_version(version_of(first["pod"])) if first["pod"] else evidence
    pod = view.pods_by_address.get(first["pod"], {}).get("metadata", {})
    pod_name = pod.get("name", first["pod"])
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
    if len(set(repairs)) > MAX_NAMES:
        repairs = [f"systemctl restart {daemon}"] if key != "shadow" else repairs[:MAX_NAMES]
    remedy = f"Repair it: {on_node(name, map(reported, repairs))}"
    if not repairs and pod:
        delete = Command("kubectl delete pod", ("-n", pod["namespace"], pod_name))
        remedy = f"Recreate the pod: {delete}"
    elif not repairs:
        log = log_of(name, is_supervised=evidence.is_supervised)
        remedy = f"Check {daemon}'s settings and the node's log: {log}"
    kind, cause = FindingKind.of(f"{first['kind']}-mismatch"), _describe(name, first)
    peer = first["peer"] if len(peers) == 1 else ""
    finding = about_machine(kind, Depth.KERNEL, name, cause, remedy, peer, consequence)
    finding = replace(finding, effects=tuple(f"{_describe(name, each)}." for each in others))
    return Obstacle(finding, breaks, frozenset([name]), peers)


def _describe(name: str, mismatch: Mismatch) -> str:
    missing, wrong = _TEXTS.get(mismatch["aspect"] or mismatch["kind"], ("", ""))
    text = (wrong if mismatch["found"] else "") or missing or "{node} lacks {daemon}'s {subject}"
    reason = f" ({mismatch['reason']})" if mismatch["reason"] else ""
    return text.format(node=name, **mismatch) + reason
