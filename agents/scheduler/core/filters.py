"""Filters the nodes on which a pod can run, with the reasons why others cannot; pure.

Source: k8s.io/kubernetes/pkg/scheduler/framework/plugins; the texts are those of 1.32.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.agents.scheduler.core.claims import CLAIM_IN_USE
from podwire.agents.scheduler.core.preemption import NOT_HELPFUL
from podwire.agents.scheduler.core.topology import (
    ANTI_AFFINITY,
    EXISTING_ANTI_AFFINITY,
    SPREAD,
)
from podwire.emulator.kube.apimachinery.hostports import ports_clash
from podwire.emulator.kube.client.placement import (
    UNSCHEDULABLE,
    matches_node_affinity,
    tolerates,
    untolerated_taint,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo
    from podwire.emulator.kube.apimachinery.hostports import HostPort

NO_PORTS: Final = "node(s) didn't have free ports for the requested pod ports"
FULL: Final = "Too many pods"
_UNTIL_PODS_LEAVE: Final = (
    NO_PORTS,
    FULL,
    CLAIM_IN_USE,
    ANTI_AFFINITY,
    EXISTING_ANTI_AFFINITY,
    SPREAD,
)
_UNSCHEDULABLE_TAINT = {"key": UNSCHEDULABLE, "effect": "NoSchedule"}


def reasons_not_to_fit(pod: PodInfo, info: NodeInfo) -> list[str]:
    """Why the pod cannot run on a node, by the first filter that fails; empty if it can."""
    node = info.node
    if node is None:
        return ["node(s) had unknown state"]
    tolerations = pod.spec.get("tolerations") or ()
    if (node.get("spec") or {}).get("unschedulable") and not any(
        tolerates(toleration, _UNSCHEDULABLE_TAINT) for toleration in tolerations
    ):
        return ["node(s) were unschedulable"]
    wanted = pod.spec.get("nodeName")
    if wanted and wanted != info.name:
        return ["node(s) didn't match the requested node name"]
    taint = untolerated_taint(tolerations, (node.get("spec") or {}).get("taints") or ())
    if taint is not None:
        return [f"node(s) had untolerated taint {{{taint['key']}: {taint.get('value') or ''}}}"]
    if not matches_node_affinity(pod.spec, node):
        return ["node(s) didn't match Pod's node affinity/selector"]
    if pod.host_ports and _ports_taken(pod.host_ports, info):
        return [NO_PORTS]
    return _missing_resources(pod, info)


def _ports_taken(wanted: Sequence[HostPort], info: NodeInfo) -> bool:
    return ports_clash(wanted, [port for pod in info.pods.values() for port in pod.host_ports])


def _missing_resources(pod: PodInfo, info: NodeInfo) -> list[str]:
    reasons = []
    if len(info.pods) + 1 > info.allocatable["pods"]:
        reasons.append(FULL)
    for name, amount in pod.requests.items():
        if amount > info.allocatable.get(name, 0) - info.requested[name]:
            reasons.append(f"Insufficient {name}")
    return reasons


def may_have_victims(reasons: Sequence[str]) -> bool:
    """Whether a node could be used if other pods left it."""
    return all(
        reason.startswith("Insufficient") or reason in _UNTIL_PODS_LEAVE for reason in reasons
    )


def whole_cluster_error(total: int, problem: str) -> str:
    """The FailedScheduling text for a pod that cannot run on any node, whatever they are like."""
    hopeless = _unavailable(total, f"{total} {NOT_HELPFUL}")
    return f"{_unavailable(total, problem)} preemption: {hopeless}"


def fit_error(
    total: int, reasons: Sequence[Sequence[str]], preemption: str | Sequence[Sequence[str]] = ""
) -> str:
    """The FailedScheduling text for the reasons of each node (framework.FitError).

    ``preemption`` explains why no pods were preempted, for each node or for all; "" if some were.
    """
    if not total:
        return "no nodes available to schedule pods"
    text = _unavailable(total, _counted(reasons))
    if not preemption:
        return text
    if not isinstance(preemption, str):
        preemption = _unavailable(total, _counted(preemption))
    return f"{text} preemption: {preemption}"


def _unavailable(total: int, why: str) -> str:
    return f"0/{total} nodes are available: {why}."


def _counted(reasons: Sequence[Sequence[str]]) -> str:
    counts = Counter(reason for of_node in reasons for reason in of_node)
    return ", ".join(sorted(f"{count} {reason}" for reason, count in counts.items()))
