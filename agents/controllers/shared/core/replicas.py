"""How many pods a ReplicaSet or ReplicationController lacks, or has too many; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/replicaset.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.pods import (
    available_in_s,
    deletion_order,
    is_active,
    is_ready,
)
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import format_time, labels_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# Pods created or deleted in one pass; the rest follow in the next.  Upstream BurstReplicas.
BURST_REPLICAS = 500


class ReplicaSetPlan(NamedTuple):
    """``create`` new pods, ``delete`` these."""

    create: int
    delete: tuple[Object, ...]


class Replica(NamedTuple):
    """How a pod counts in the status."""

    pod: Object
    is_active: bool
    is_fully_labeled: bool
    is_ready: bool


class ReplicaFailure(NamedTuple):
    """Why the API server rejected a change to the pods."""

    # FailedCreate or FailedDelete.
    reason: str
    message: str


def plan_replicas(
    wanted: int, pods: Iterable[Object], related: Iterable[Object] = ()
) -> ReplicaSetPlan:
    """Return the pods to create or delete so that ``wanted`` of ``pods`` are active.

    ``related`` are all pods of the same application (those of every ReplicaSet of one Deployment):
    where several share a node, those go first.
    """
    active = [pod for pod in pods if is_active(pod)]
    difference = len(active) - wanted
    if difference <= 0:
        return ReplicaSetPlan(min(-difference, BURST_REPLICAS), ())
    on_node = Counter(pod["spec"].get("nodeName", "") for pod in related if is_active(pod))
    ordered = sorted(
        active, key=lambda pod: deletion_order(pod, on_node[pod["spec"].get("nodeName", "")])
    )
    return ReplicaSetPlan(0, tuple(ordered[: min(difference, BURST_REPLICAS)]))


def replicaset_status(
    rs: Mapping[str, Any],
    pods: Iterable[Object],
    failure: ReplicaFailure | None,
    now: float,
    seen: SeenVersions[Replica] | None = None,
) -> tuple[Object, float | None]:
    """Return the status, and when it will change without an event (minReadySeconds).

    With ``seen``, only changed pods are examined.
    """
    template_labels = (rs["spec"].get("template") or {}).get("metadata", {}).get("labels") or {}
    min_ready_s = int(rs["spec"].get("minReadySeconds") or 0)

    def replica(pod: Object) -> Replica:
        is_labeled = has_labels(labels_of(pod), template_labels)
        return Replica(pod, is_active(pod), is_labeled, is_ready(pod))

    replicas = (seen or SeenVersions()).map(replica, pods, template_labels)
    active = [each for each in replicas if each.is_active]
    ready = [each.pod for each in active if each.is_ready]
    waits = [
        wait for pod in ready if min_ready_s and (wait := available_in_s(pod, min_ready_s, now))
    ]
    counts = {
        "fullyLabeledReplicas": sum(each.is_fully_labeled for each in active),
        "readyReplicas": len(ready),
        "availableReplicas": len(ready) - len(waits),
    }
    status: Object = {"replicas": len(active)}
    # Go's omitempty: a zero is not written.
    status |= {name: count for name, count in counts.items() if count}
    status["observedGeneration"] = rs["metadata"].get("generation", 0)
    if failure:
        status["conditions"] = [_failure_condition(rs, failure, now)]
    return status, soonest(*waits)


def _failure_condition(rs: Mapping[str, Any], failure: ReplicaFailure, now: float) -> Object:
    known = condition_of(rs, "ReplicaFailure")
    if known is not None and known.get("reason") == failure.reason:
        return dict(known)
    return {
        "type": "ReplicaFailure",
        "status": "True",
        "lastTransitionTime": format_time(now),
        "reason": failure.reason,
        "message": failure.message,
    }
