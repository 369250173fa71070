"""Attributes the findings of other layers, and lost probes, to the obstacles of this one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.finding import Depth, Subject
from podwire.emulator.diagnosis.core.journey import journey_of
from podwire.emulator.diagnosis.core.objects import selected_pods, subject
from podwire.emulator.diagnosis.core.obstacle import API_SERVER, Breaks
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.reach import why_unreachable
from podwire.emulator.diagnosis.core.selectors import WORKLOADS, selected
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.kube.apimachinery.objects import is_true

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def root_of(finding: Finding, evidence: Evidence, found: Sequence[Obstacle]) -> Obstacle | None:
    """Return the obstacle that disables all pods that a finding is about, if there is one."""
    suspects = [each for each in found if each.pods or Breaks.KUBELET in each.breaks]
    # A wrong port or selector remains wrong when the node is back.
    if not suspects or finding.depth < Depth.WORKLOAD:
        return None
    pods = _pods_of(finding.subject, evidence)

    def root_for(pod: Object) -> Obstacle | None:
        return next((each for each in suspects if _disables(each, pod, evidence)), None)

    roots = [*map(root_for, pods)]
    return roots[0] if roots and all(roots) else None


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the obstacle between the client's node and the node of an unreachable target."""
    for exchange in attempt.made_for("connect"):
        if exchange.result in UNANSWERED:
            far = machine_with(evidence, exchange.endpoint or exchange.address)
            has_crossed = any(step["node"] == far for step in exchange.steps)
            if far and (found := why_unreachable(evidence, attempt.client.node, far, has_crossed)):
                return found
    return None


def involved(attempt: Attempt, failed: Sequence[Exchange], evidence: Evidence) -> set[Subject]:
    """Return the objects at the ends of failed exchanges, and the machines that lost them."""
    target = attempt.destination
    found = {Subject(target.kind, target.name, target.namespace)}
    for exchange in failed:
        found.update(subject("Service", each) for each in services_at(exchange.address, evidence))
        if pod := evidence.pods_by_address.get(exchange.endpoint):
            found.add(subject("Pod", pod))
        if end := journey_of(exchange).end:
            found.add(Subject("Network", evidence.network))
            found.update(Subject(kind, end["node"]) for kind in ("Machine", "Node"))
    return found


def _pods_of(topic: Subject, evidence: Evidence) -> Sequence[Object]:
    about = evidence.get(*topic)
    if about is None or topic.kind == "Pod":
        return [about] if about else []
    if topic.kind in WORKLOADS:
        return [*selected("Pod", topic.namespace, about["spec"]["selector"], evidence)]
    return selected_pods(about, evidence) if topic.kind == "Service" else []


def _disables(obstacle: Obstacle, pod: Object, evidence: Evidence) -> bool:
    if obstacle.pods:
        return (pod["metadata"].get("namespace"), pod["metadata"]["name"]) in obstacle.pods
    name = pod["spec"].get("nodeName", "")
    if not obstacle.separates(name, API_SERVER) or (obstacle.daemon and name not in obstacle.nodes):
        return False
    is_ready = is_true(evidence.get("Node", name) or {}, "Ready")
    return not is_ready or pod.get("status", {}).get("phase") == "Pending"
