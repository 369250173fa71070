"""The state of pods, for controllers that count and delete them; pure.

Source: k8s.io/kubernetes/pkg/api/v1/pod/util.go, pkg/controller/controller_utils.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.shared.core.actions import Patch
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    created_at,
    format_time,
    is_deleting,
    parse_time,
    uid_of,
)
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# An informer's index of pods: ``informer.add_index(NODE_INDEX, by_node)``.
NODE_INDEX = "node"
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
_PHASE_ORDER = {"Pending": 0, "Unknown": 1, "Running": 2}


def by_node(pod: Mapping[str, Any]) -> tuple[str, ...]:
    """The name of the node the pod is bound to."""
    name = pod["spec"].get("nodeName")
    return (name,) if name else ()


def phase_of(pod: Mapping[str, Any]) -> str:
    """``status.phase``, Pending by default."""
    phase: str = (pod.get("status") or {}).get("phase") or "Pending"
    return phase


def is_finished(pod: Mapping[str, Any]) -> bool:
    """It ran and will not run again."""
    return phase_of(pod) in ("Succeeded", "Failed")


def is_active(pod: Mapping[str, Any]) -> bool:
    """It counts towards a controller's replicas."""
    return not is_finished(pod) and not is_deleting(pod)


def is_ready(pod: Mapping[str, Any]) -> bool:
    """Its Ready condition is True."""
    condition = condition_of(pod, "Ready")
    return condition is not None and condition.get("status") == "True"


def available_in_s(pod: Mapping[str, Any], min_ready_s: int, now: float) -> float | None:
    """0.0 if it is available, seconds until it will be if it stays ready, None if not ready."""
    condition = condition_of(pod, "Ready")
    if condition is None or condition.get("status") != "True":
        return None
    if not min_ready_s:
        return 0.0
    return max(0.0, parse_time(condition.get("lastTransitionTime")) + min_ready_s - now)


def deletion_order(pod: Mapping[str, Any], doubled_up: int) -> tuple[float | int, ...]:
    """Sort key: pods to be deleted first come first (ActivePodsWithRanks).

    ``doubled_up`` counts the related active pods on this pod's node.
    """
    condition = condition_of(pod, "Ready") or {}
    ready = condition.get("status") == "True"
    statuses = (pod.get("status") or {}).get("containerStatuses") or ()
    restarts = max((status.get("restartCount", 0) for status in statuses), default=0)
    try:
        cost = int(annotations_of(pod).get(DELETION_COST, "0"))
    except ValueError:
        cost = 0
    return (
        1 if pod["spec"].get("nodeName") else 0,
        _PHASE_ORDER.get(phase_of(pod), 1),
        1 if ready else 0,
        cost,
        -doubled_up,
        -parse_time(condition.get("lastTransitionTime")) if ready else 0,
        -restarts,
        -created_at(pod),
    )


def disruption_patch(
    pod: Object, reason: str, message: str, now: float, *, phase: str = ""
) -> Patch:
    """A patch that gives the pod a DisruptionTarget condition."""
    kept = [
        c
        for c in (pod.get("status") or {}).get("conditions") or ()
        if c.get("type") != "DisruptionTarget"
    ]
    condition = {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": format_time(now),
    }
    status: Object = {"conditions": [*kept, condition]} | ({"phase": phase} if phase else {})
    body = {"metadata": {"uid": uid_of(pod)}, "status": status}
    return Patch.of(PODS, pod, body, "status")
