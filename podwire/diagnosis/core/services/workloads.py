"""Explains why the Deployments, StatefulSets and DaemonSets behind a Service have no pods."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.views.objects import (
    condition,
    kubectl,
    label,
    last_warning,
    selected_workloads,
    subject,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def why_no_pods(service: Object, evidence: Evidence) -> Finding | None:
    """Return why a workload has none of the pods that a Service would select.

    Call it only if the Service has a selector and no pods.  It returns None if no workload would
    create such pods.
    """
    scaled_to_zero = None
    for kind, workload in selected_workloads(service, evidence):
        if _has_current_pods(workload):
            continue  # the pods exist, but their labels were changed
        finding = _why_workload_is_empty(kind, workload, evidence)
        if finding.kind != FindingKind.SCALED_TO_ZERO:
            return finding
        # This is often an old version, so another workload's problem comes first.
        scaled_to_zero = scaled_to_zero or finding
    return scaled_to_zero


def _has_current_pods(workload: Object) -> bool:
    """Return whether a workload's controller counts ready pods, and all have today's template."""
    status = workload.get("status") or {}
    is_current = status.get("observedGeneration") == workload["metadata"].get("generation")
    ready = status.get("readyReplicas") or status.get("numberReady")
    updated = status.get("updatedReplicas") or status.get("updatedNumberScheduled")
    return bool(is_current and ready and ready == updated)


def _why_workload_is_empty(workload_kind: str, workload: Object, evidence: Evidence) -> Finding:
    resource = workload_kind.lower()
    status = workload.get("status") or {}
    describe = kubectl("describe", workload, resource)

    if workload["spec"].get("replicas") == 0:
        kind = FindingKind.SCALED_TO_ZERO
        predicate = "is scaled to 0 replicas"
        remedy = Remedy("Scale it up", kubectl("scale", workload, resource, "--replicas=1"))
    elif error := _creation_error(workload, evidence):
        kind = FindingKind.PODS_NOT_CREATED
        reason = error.rpartition("is forbidden: ")[2]
        predicate = f"cannot create pods: {quoted(reason)}"
        remedy = Remedy("Correct what rejects its pods; see", describe)
    elif workload["spec"].get("paused"):
        kind = FindingKind.ROLLOUT_PAUSED
        predicate = "is paused and has created no pods"
        remedy = Remedy("Resume it", kubectl("rollout resume", workload, resource))
    # The number is also 0 until the controller has observed a new DaemonSet.
    elif status.get("desiredNumberScheduled") == 0 and status.get("observedGeneration"):
        kind = FindingKind.NO_MATCHING_NODE
        predicate = "matches no node"
        remedy = Remedy("Correct its node selector or tolerations; see", describe)
    else:
        kind = FindingKind.POD_STARTING
        predicate = "has not created its pods yet"
        remedy = Remedy("Wait for it", kubectl("rollout status", workload, resource))

    cause = f"{workload_kind} {label(workload)} {predicate}"
    return Finding(kind, Depth.WORKLOAD, cause, remedy, subject(workload_kind, workload))


def _creation_error(workload: Object, evidence: Evidence) -> str:
    """Return the error with which the API server rejects a workload's pods, or "".

    A Deployment has it in a condition, and the other kinds in an event.
    """
    message = condition(workload, "ReplicaFailure").get("message")
    return message or last_warning(workload, evidence, "FailedCreate")
