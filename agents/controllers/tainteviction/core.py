"""How long a pod may stay on a tainted node; pure.

Source: k8s.io/kubernetes/pkg/controller/tainteviction/taint_eviction.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.shared.core.actions import Delete, Emit, Plan
from podwire.agents.controllers.shared.core.pods import disruption_patch
from podwire.emulator.kube.client.meta import key_of, object_reference
from podwire.emulator.kube.client.placement import tolerates
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object


def no_execute_taints(node: Object | None) -> list[Object]:
    """The NoExecute taints of a node; none if it does not exist."""
    return [
        taint
        for taint in ((node or {}).get("spec") or {}).get("taints") or ()
        if taint.get("effect") == "NoExecute"
    ]


def eviction_delay(
    tolerations: Iterable[Mapping[str, Any]], taints: Iterable[Mapping[str, Any]]
) -> float | None:
    """Seconds a pod may stay on a node with these taints; None for ever, 0.0 not at all."""
    executing = [t for t in taints if t.get("effect") == "NoExecute"]
    given = [*tolerations]
    used = []
    for taint in executing:
        covering = [toleration for toleration in given if tolerates(toleration, taint)]
        if not covering:
            return 0.0
        # As in GetMatchingTolerations, later tolerations of the same taint do not count.
        used.append(covering[0])
    limits = [float(t["tolerationSeconds"]) for t in used if t.get("tolerationSeconds") is not None]
    return max(0.0, min(limits)) if limits else None


def plan_eviction(pod: Object, now: float) -> Plan:
    """Delete a pod that does not tolerate its node's taints, or no longer."""
    message = "Taint manager: deleting due to NoExecute taint"
    return Plan(
        (
            _event(pod, f"Marking for deletion Pod {key_of(pod)}"),
            disruption_patch(pod, "DeletionByTaintManager", message, now),
            Delete.of(PODS, pod),
        )
    )


def cancellation(pod: Object) -> Emit:
    """The event if the taints were removed in time."""
    return _event(pod, f"Cancelling deletion of Pod {key_of(pod)}")


def _event(pod: Object, message: str) -> Emit:
    return Emit(object_reference(pod, PODS), "Normal", "TaintManagerEviction", message)
