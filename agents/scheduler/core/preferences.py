"""Scores preferred pod affinity, anti-affinity and topology spread; pure.

Source: k8s.io/kubernetes/pkg/scheduler/framework/plugins/{interpodaffinity,podtopologyspread}.
Pods without constraints get upstream's default spread: over nodes, and less strictly over zones.
It groups pods by controller; upstream also groups them by Service.
"""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.agents.scheduler.core.topology import count_pods, spread_counts
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo
    from podwire.agents.scheduler.core.rules import NamespaceLabels, Spread

MAX_SCORE: Final = 100
# What required affinity of a pod that is there counts for one that could join it.
REQUIRED_WEIGHT: Final = 1
ZONE: Final = "topology.kubernetes.io/zone"
DEFAULT_NODE_SKEW: Final = 3
DEFAULT_ZONE_SKEW: Final = 5


def affinity_scores(
    pod: PodInfo,
    fitting: Sequence[NodeInfo],
    nodes: Sequence[NodeInfo],
    attracting: Iterable[tuple[NodeInfo, PodInfo]],
    namespace_labels: NamespaceLabels,
) -> list[int]:
    """0 to 100 for each fitting node, by the wishes of the pod and of those that are there.

    ``nodes`` are all, ``attracting`` the pods with rules for others, each with its node.
    """
    sums: Counter[tuple[str, str]] = Counter()
    for weight, term in pod.rules.preferred:
        for domain, count in count_pods(term, nodes, namespace_labels).items():
            sums[term.key, domain] += weight * count
    for info, other in attracting:
        labels = labels_of(info.node) if info.node is not None else {}
        required = ((REQUIRED_WEIGHT, term) for term in other.rules.affinity)
        for weight, term in (*required, *other.rules.preferred):
            if term.key in labels and term.matches(pod, namespace_labels):
                sums[term.key, labels[term.key]] += weight
    if not sums:
        return [0] * len(fitting)
    found = [
        sum(sums[item] for item in labels_of(info.node or {}).items() if item in sums)
        for info in fitting
    ]
    lowest, highest = min(found), max(found)
    if lowest == highest:
        return [0] * len(fitting)
    return [MAX_SCORE * (value - lowest) // (highest - lowest) for value in found]


def spread_scores(
    pod: PodInfo, fitting: Sequence[NodeInfo], nodes: Sequence[NodeInfo]
) -> list[int]:
    """0 to 100 for each fitting node: more where fewer of the pod's like are."""
    if pod.rules.even is not None:
        costs = _own_costs(pod, pod.rules.even, fitting, nodes)
    else:
        costs = _default_costs(pod, fitting, nodes)
    # Few differ.
    known = {cost for cost in costs if cost is not None}
    if not known:
        return [0] * len(costs)
    lowest, highest = min(known), max(known)
    scores: dict[int | None, int] = {
        cost: MAX_SCORE * (highest + lowest - cost) // highest if highest else MAX_SCORE
        for cost in known
    }
    scores[None] = 0
    return [scores[cost] for cost in costs]


def _own_costs(
    pod: PodInfo,
    constraints: Sequence[Spread],
    fitting: Sequence[NodeInfo],
    nodes: Sequence[NodeInfo],
) -> list[int | None]:
    """None for nodes without one of the labels."""
    labels = [labels_of(info.node or {}) for info in fitting]
    has_all = [all(each.term.key in own for each in constraints) for own in labels]
    sums = [0.0] * len(fitting)
    for each, counts in zip(constraints, spread_counts(pod, constraints, nodes), strict=True):
        known = [own[each.term.key] for own, has in zip(labels, has_all, strict=True) if has]
        cost = _cost(len(set(known)), each.max_skew)
        for place, own in enumerate(labels):
            if has_all[place]:
                sums[place] += cost(counts[own[each.term.key]])
    return [round(each) if has else None for each, has in zip(sums, has_all, strict=True)]


def _default_costs(
    pod: PodInfo, fitting: Sequence[NodeInfo], nodes: Sequence[NodeInfo]
) -> list[int | None]:
    group = pod.group
    cost = _cost(len(fitting), DEFAULT_NODE_SKEW)
    here = [info.groups.get(group, 0) for info in fitting]
    zones = [info.zone for info in fitting]
    if not any(zones):
        # Most nodes have as many as others.
        known = {count: round(cost(count)) for count in {*here}}
        return [known[count] for count in here]
    counts: Counter[str | None] = Counter()
    for info in nodes:
        counts[info.zone] += info.groups.get(group, 0)
    zone_cost = _cost(len({*zones} - {None}), DEFAULT_ZONE_SKEW)
    return [
        round(cost(count) + zone_cost(counts[zone]) if zone else cost(count))
        for count, zone in zip(here, zones, strict=True)
    ]


def _cost(domains: int, max_skew: int) -> Callable[[int], float]:
    """What pods in one of so many domains count: more if there are many to choose from."""
    weight = math.log(domains + 2)
    return lambda count: count * weight + max_skew - 1
