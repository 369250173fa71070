"""Scores the nodes on which a pod can run; pure.

Weights are those of upstream's default profile: spreading 2, pod affinity 2, balanced 1, least
allocated 1, taint toleration 3, node affinity 2.
Source: k8s.io/kubernetes/pkg/scheduler/framework/plugins.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.scheduler.core.findings import evaluate
from podwire.agents.scheduler.core.preferences import (
    MAX_SCORE,
    affinity_scores,
    spread_scores,
)

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo
    from podwire.agents.scheduler.core.rules import NamespaceLabels

SPREAD_WEIGHT = 2
TAINT_WEIGHT = 3
AFFINITY_WEIGHT = 2


def best_node(
    pod: PodInfo,
    fitting: Sequence[NodeInfo],
    rng: random.Random,
    nodes: Sequence[NodeInfo] = (),
    attracting: Iterable[tuple[NodeInfo, PodInfo]] = (),
    namespace_labels: NamespaceLabels | None = None,
) -> NodeInfo:
    """The node with the highest score; ``rng`` chooses among equals (selectHost).

    ``nodes`` are all, by default those that fit; see ``affinity_scores``.
    """
    spread = spread_scores(pod, fitting, nodes or fitting)
    company = affinity_scores(pod, fitting, nodes or fitting, attracting, namespace_labels or {})
    found = [*evaluate(pod, fitting)]
    taints = _invert([each.taints for each in found])
    affinity = _normalise([each.wishes for each in found])
    scores = [
        SPREAD_WEIGHT * spread[index]
        + TAINT_WEIGHT * taints[index]
        + AFFINITY_WEIGHT * (affinity[index] + company[index])
        + each.resources
        for index, each in enumerate(found)
    ]
    highest = max(scores)
    best = [info for info, score in zip(fitting, scores, strict=True) if score == highest]
    return best[0] if len(best) == 1 else rng.choice(best)


def _normalise(values: Sequence[int]) -> list[int]:
    highest = max(values, default=0)
    if not highest:
        return [0] * len(values)
    return [MAX_SCORE * value // highest for value in values]


def _invert(values: Sequence[int]) -> list[int]:
    """Scores that are better for lower values: 100 for 0, 0 for the highest value."""
    return [MAX_SCORE - score for score in _normalise(values)]
