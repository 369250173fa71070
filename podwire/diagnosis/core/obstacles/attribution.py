"""Attributes the problem of a pod, a workload or a Service to the obstacle that disables its pods.

If node-1 has crashed, its pods are not ready and their Service has no endpoints.  The checks find
all of that, but only the crash is a root cause.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, FindingKind, as_clause, remedy_in
from podwire.diagnosis.core.model.obstacle import API_SERVER, Breaks
from podwire.diagnosis.core.views.objects import selected_pods
from podwire.diagnosis.core.views.selectors import WORKLOADS, selected
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.net.faults import BIRD, SPEAKER

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding, Subject
    from podwire.diagnosis.core.model.obstacle import Obstacle

# With these, several nodes allocate the same addresses.
_SHARED_RANGES: Final = (
    FindingKind.STALE_SUBNET,
    FindingKind.RING_CONFLICT,
    FindingKind.NO_FREE_SUBNET,
)


def root_of(finding: Finding, evidence: Evidence, obstacles: Sequence[Obstacle]) -> Obstacle | None:
    """Return the obstacle of a finding's first pod, if obstacles disable all of its pods.

    For an address that is not announced, it is the failed speaker of the finding's node.  For an
    address of pods on two nodes, it is the reason why these nodes share a range.  For the probe of
    a BGP daemon's pod, it is the setting that keeps its sessions down.
    """
    if finding.kind == FindingKind.DUPLICATE_ADDRESS and finding.peer:
        for shared in obstacles:
            if shared.finding.kind in _SHARED_RANGES and shared.nodes & {
                finding.node,
                finding.peer,
            }:
                return shared
    if finding.depth < Depth.WORKLOAD:
        return None
    if finding.kind == FindingKind.NOT_ANNOUNCED:
        for speaker in obstacles:
            if speaker.daemon == SPEAKER and finding.node in speaker.nodes:
                return speaker
    settings = [root for root in obstacles if root.finding.depth is Depth.CONFIGURATION]
    if setting := _session_fault(finding, evidence, settings):
        return setting
    candidates = [root for root in obstacles if root.pods or Breaks.KUBELET in root.breaks]
    if not candidates:
        return None

    roots = []
    for pod in _pods_of(finding.subject, evidence):
        root = _first_disabling(candidates, pod, evidence)
        if root is None:
            return None
        roots.append(root)
    return roots[0] if roots else None


def with_session_fault(
    finding: Finding, evidence: Evidence, obstacles: Sequence[Obstacle]
) -> Finding:
    """Point from the failed probe of a BGP daemon's pod, which tests sessions, to their fault."""
    root = _session_fault(finding, evidence, obstacles)
    if root is None:
        return finding
    fault = as_clause(root.finding.problem).removesuffix(".")
    return replace(finding, remedy=f"It may recover when this is repaired: {fault}.")


def _session_fault(
    finding: Finding, evidence: Evidence, obstacles: Sequence[Obstacle]
) -> Obstacle | None:
    """Return the obstacle of the sessions that a failed probe tests, or None."""
    if remedy_in(finding).purpose != "guess":
        return None
    key = finding.subject.namespace, finding.subject.name
    for name, node in evidence.nodes.items():
        pods = (each for each in node["system_pods"] if BIRD in each["daemons"])
        if key not in ((each["namespace"], each["pod"]) for each in pods):
            continue
        down = [each for each in node["sessions"] if each["daemon"] == BIRD and not each["up"]]
        for root in obstacles:
            if Breaks.ROUTES in root.breaks and any(
                root.separates(name, session["peer"]) for session in down
            ):
                return root
    return None


def _pods_of(subject: Subject, evidence: Evidence) -> Sequence[Object]:
    """Return a pod itself, or the pods of a workload or a Service."""
    obj = evidence.get(subject.kind, subject.name, subject.namespace)
    if obj is None:
        return []
    if subject.kind == "Pod":
        return [obj]
    if subject.kind in WORKLOADS:
        return list(selected("Pod", subject.namespace, obj["spec"]["selector"], evidence))
    if subject.kind == "Service":
        return selected_pods(obj, evidence)
    return []


def _first_disabling(
    obstacles: Sequence[Obstacle], pod: Object, evidence: Evidence
) -> Obstacle | None:
    for obstacle in obstacles:
        if _disables(obstacle, pod, evidence):
            return obstacle
    return None


def _disables(obstacle: Obstacle, pod: Object, evidence: Evidence) -> bool:
    """Return whether an obstacle keeps a pod from starting or from counting as ready."""
    if obstacle.pods:
        return (pod["metadata"].get("namespace"), pod["metadata"]["name"]) in obstacle.pods

    node = pod["spec"].get("nodeName", "")
    if not obstacle.separates(node, API_SERVER):
        return False
    if obstacle.daemon and node not in obstacle.nodes:
        return False
    # A running pod is affected only after the control plane has noticed the node's silence.
    is_node_ready = is_true(evidence.get("Node", node) or {}, "Ready")
    return not is_node_ready or pod.get("status", {}).get("phase") == "Pending"
