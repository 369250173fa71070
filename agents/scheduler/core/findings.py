"""Caches a pod's filter and score results that depend on one node only; pure.

Each of 1,000 equal pods would evaluate every node, though only one node has changed since the last
pod.  So a node caches its results until it or its pods change, for all pods with the same
requirements, regardless of their names.  Upstream has this since 1.35 (opportunistic batching).
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.scheduler.core.filters import reasons_not_to_fit
from podwire.agents.scheduler.core.preferences import MAX_SCORE
from podwire.emulator.kube.client.placement import matches_term, tolerates

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo

# Kinds of pods for which a node keeps findings: more workloads than usually grow at the same time.
MAX_KEPT: Final = 16


class NodeAssessment(NamedTuple):
    """``against`` explains why the pod cannot run there, see ``reasons_not_to_fit``.

    The others are parts of the node's score: the taints that ask the pod to stay away, the weights
    of the wishes it fulfils, and 0 to 200 for what it has left.
    """

    against: Sequence[str]
    taints: int
    wishes: int
    resources: int


def evaluate(pod: PodInfo, nodes: Iterable[NodeInfo]) -> Iterator[NodeAssessment]:
    """What a pod finds on each node; remembered."""
    signature = pod.signature
    return (info.findings.get(signature) or _evaluate(pod, info) for info in nodes)


def _evaluate(pod: PodInfo, info: NodeInfo) -> NodeAssessment:
    if len(info.findings) >= MAX_KEPT:
        info.findings.clear()
    shares = _shares(pod, info)
    found = info.findings[pod.signature] = NodeAssessment(
        reasons_not_to_fit(pod, info),
        _preferred_taints(pod, info),
        _fulfilled_wishes(pod, info),
        _least_allocated(shares) + _balanced(shares),
    )
    return found


def _shares(pod: PodInfo, info: NodeInfo) -> list[float]:
    """The used shares of cpu and memory, with the pod on the node; each at most 1."""
    shares = []
    for index, name in enumerate(("cpu", "memory")):
        capacity = info.allocatable.get(name, 0)
        if capacity:
            shares.append(min(1.0, (info.nonzero[index] + pod.nonzero[index]) / capacity))
    return shares


def _least_allocated(shares: Sequence[float]) -> int:
    if not shares:
        return 0
    return math.floor(sum(MAX_SCORE * (1 - share) for share in shares) / len(shares))


def _balanced(shares: Sequence[float]) -> int:
    if len(shares) < 2:
        return MAX_SCORE
    # The standard deviation of two numbers is half their distance.
    return math.floor(MAX_SCORE * (1 - abs(shares[0] - shares[1]) / 2))


def _preferred_taints(pod: PodInfo, info: NodeInfo) -> int:
    taints = ((info.node or {}).get("spec") or {}).get("taints")
    if not taints:
        return 0
    tolerations = pod.spec.get("tolerations") or ()
    return sum(
        taint.get("effect") == "PreferNoSchedule"
        and not any(tolerates(toleration, taint) for toleration in tolerations)
        for taint in taints
    )


def _fulfilled_wishes(pod: PodInfo, info: NodeInfo) -> int:
    affinity = (pod.spec.get("affinity") or {}).get("nodeAffinity") or {}
    preferred: Sequence[Mapping[str, Any]] = (
        affinity.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
    )
    if not preferred:
        return 0
    node = info.node or {"metadata": {"name": info.name}}
    return sum(
        int(term.get("weight") or 0)
        for term in preferred
        if matches_term(term.get("preference") or {}, node)
    )
