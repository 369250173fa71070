"""Decides when to delete one of two DNS pods that share a node; pure.

The scheduler never moves a pod, so both stay on the node that happened to start first.  One is
deleted only if the scheduler's own algorithm puts its replacement on another node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import (
    deletion_order,
    is_active,
    is_finished,
    is_ready,
)
from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.cluster import ClusterState, pod_info
from podwire.agents.scheduler.core.preemption import read_budgets
from podwire.emulator.kube.apimachinery.objects import is_true, name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, labels_of, uid_of

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence, Set

    from podwire.emulator.kube.apimachinery.objects import Object

NAMESPACE: Final = "kube-system"
DEPLOYMENT: Final = "coredns"
# The limit of consecutive deletions without success, as when a webhook places the replacements.
MAX_ATTEMPTS: Final = 3


class Snapshot(NamedTuple):
    """The DNS Deployment, and all pods, Nodes and PodDisruptionBudgets."""

    deployment: Object | None
    pods: Sequence[Object]
    nodes: Sequence[Object]
    budgets: Sequence[Object] = ()


def is_dns_pod(pod: Object) -> bool:
    """Return whether a pod belongs to a ReplicaSet of the DNS Deployment."""
    if namespace_of(pod) != NAMESPACE or (owner := controller_of(pod)) is None:
        return False
    return bool(owner["name"] == f"{DEPLOYMENT}-{labels_of(pod).get('pod-template-hash')}")


def is_spread(pods: Sequence[Object]) -> bool:
    """Return whether DNS is served on more than one node."""
    return len({_node_of(pod) for pod in _replicas(pods) if is_ready(pod)}) > 1


def pod_to_move(cluster: Snapshot, deleted: Set[str], rng: random.Random) -> Object | None:
    """Return the pod to delete now; ``deleted`` has the UIDs of those since DNS was last spread."""
    # Every edit and every scaling increments the generation.
    if cluster.deployment is None or cluster.deployment["metadata"].get("generation") != 1:
        return None
    replicas = _replicas(cluster.pods)
    # The cache may not show the last deletion yet.
    is_stale = any(uid_of(pod) in deleted for pod in replicas)
    if len(replicas) != 2 or is_stale or len(deleted) >= MAX_ATTEMPTS:
        return None
    moving, staying = sorted(replicas, key=lambda pod: deletion_order(pod, doubled_up=0))
    shared = _node_of(staying)
    if not shared or _node_of(moving) != shared:
        return None
    ready_nodes = {name_of(node) for node in cluster.nodes if is_true(node, "Ready")}
    # The remaining pod must serve meanwhile, unless both are down with their node.
    if shared in ready_nodes and not is_ready(staying):
        return None
    others = ready_nodes - {shared}
    if not others or _is_protected(moving, cluster.budgets):
        return None
    return moving if _node_of_replacement(moving, cluster, rng) in others else None


def _replicas(pods: Sequence[Object]) -> list[Object]:
    return [pod for pod in pods if is_dns_pod(pod) and is_active(pod)]


def _node_of(pod: Object) -> str:
    return pod["spec"].get("nodeName") or ""


def _is_protected(pod: Object, budgets: Sequence[Object]) -> bool:
    info = pod_info(pod)
    return any(budget.guards(info) and budget.allowed < 1 for budget in read_budgets(budgets))


def _node_of_replacement(pod: Object, cluster: Snapshot, rng: random.Random) -> str:
    """Return the scheduler's choice without preemption, or "" if no node fits."""
    state = ClusterState()
    for node in cluster.nodes:
        state.set_node(node)
    for each in cluster.pods:
        if _node_of(each) and not is_finished(each):
            state.confirm(pod_info(each), _node_of(each))
    state.mark_terminating(uid_of(pod))
    replacement = pod_info({**pod, "spec": {**pod["spec"], "nodeName": ""}})
    return schedule(replacement, state, rng).node
