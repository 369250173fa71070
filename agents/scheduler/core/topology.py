"""Enforces pod affinity, anti-affinity and topology spread constraints; pure.

The hard constraints: required affinity and anti-affinity, also that of pods already placed, and
spread constraints with ``DoNotSchedule``.  For soft ones see ``preferences``.  A domain is the set
of nodes with one value of a rule's topologyKey.  Source:
k8s.io/kubernetes/pkg/scheduler/framework/plugins/{interpodaffinity,podtopologyspread}.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.placement import matches_node_affinity, untolerated_taint

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.agents.scheduler.core.cluster import ClusterState, NodeInfo, PodInfo
    from podwire.agents.scheduler.core.rules import NamespaceLabels, Spread, Term

    # Domains as (topologyKey, value).
    Domains = set[tuple[str, str]]

AFFINITY = "node(s) didn't match pod affinity rules"
ANTI_AFFINITY = "node(s) didn't match pod anti-affinity rules"
EXISTING_ANTI_AFFINITY = "node(s) didn't satisfy existing pods anti-affinity rules"
SPREAD = "node(s) didn't match pod topology spread constraints"
SPREAD_NO_LABEL = f"{SPREAD} (missing required label)"


class Topology:
    """The pods in each topology domain, counted once for the scheduling of one pod."""

    def __init__(
        self, pod: PodInfo, nodes: Sequence[NodeInfo], namespace_labels: NamespaceLabels
    ) -> None:
        rules = pod.rules
        self._affinity = rules.affinity
        self._attracting = _affinity_domains(rules.affinity, nodes, namespace_labels)
        # The first pod of a group whose affinity selects the group itself may start anywhere.
        self._is_first = not self._attracting and all(
            term.matches(pod, namespace_labels) for term in rules.affinity
        )
        self._repelling = {
            (term.key, domain)
            for term in rules.anti_affinity
            for domain in count_pods(term, nodes, namespace_labels)
        }
        self._excluding = _existing_anti_affinity(pod, nodes, namespace_labels)
        # For each constraint: its key, the pods in each domain, and the most that may be there.
        self._spread: list[tuple[str, Counter[str], int]] = []
        all_counts = spread_counts(pod, rules.spread, nodes)
        for constraint, counts in zip(rules.spread, all_counts, strict=True):
            fewest = min(counts.values()) if len(counts) >= constraint.min_domains else 0
            itself = constraint.term.matches(pod, namespace_labels)
            most = fewest + constraint.max_skew - itself
            self._spread.append((constraint.term.key, counts, most))

    def reason_not_to_fit(self, info: NodeInfo) -> str:
        """Why the pod cannot run on this node, empty if it can."""
        labels = node_labels(info)
        for key, counts, most in self._spread:
            if key not in labels:
                return SPREAD_NO_LABEL
            if counts[labels[key]] > most:
                return SPREAD
        for term in self._affinity:
            if term.key not in labels:
                return AFFINITY
            if not self._is_first and (term.key, labels[term.key]) not in self._attracting:
                return AFFINITY
        if not self._repelling.isdisjoint(labels.items()):
            return ANTI_AFFINITY
        if not self._excluding.isdisjoint(labels.items()):
            return EXISTING_ANTI_AFFINITY
        return ""


def topology_for(pod: PodInfo, nodes: Sequence[NodeInfo], cluster: ClusterState) -> Topology | None:
    """Return the topology of ``nodes`` for a pod; None if no rules apply."""
    rules = pod.rules
    if not (rules.affinity or rules.anti_affinity or rules.spread or cluster.has_anti_affinity):
        return None
    return Topology(pod, nodes, cluster.namespace_labels)


def node_labels(info: NodeInfo) -> Mapping[str, str]:
    """Return a node's labels; none if it was deleted."""
    return labels_of(info.node) if info.node is not None else {}


def count_pods(
    term: Term, nodes: Iterable[NodeInfo], namespace_labels: NamespaceLabels
) -> Counter[str]:
    """Count the pods that an affinity term selects, in the domains that have any."""
    counts: Counter[str] = Counter()
    for info in nodes:
        domain = node_labels(info).get(term.key)
        if domain is None:
            continue
        if found := sum(term.matches(other, namespace_labels) for other in info.pods.values()):
            counts[domain] += found
    return counts


def spread_counts(
    pod: PodInfo, constraints: Sequence[Spread], nodes: Iterable[NodeInfo]
) -> list[Counter[str]]:
    """Count the pods of each constraint in every eligible domain, including empty ones.

    A node is eligible if it has the keys of all constraints, and passes the constraint's policies.
    """
    all_counts: list[Counter[str]] = [Counter() for _ in constraints]
    for info in nodes if constraints else ():
        labels = node_labels(info)
        if not all(each.term.key in labels for each in constraints):
            continue
        for constraint, counts in zip(constraints, all_counts, strict=True):
            if _passes_policies(pod, constraint, info):
                counts[labels[constraint.term.key]] += _spread_pods(constraint.term, info)
    return all_counts


def _passes_policies(pod: PodInfo, constraint: Spread, info: NodeInfo) -> bool:
    node = info.node or {}
    if constraint.honors_affinity and not matches_node_affinity(pod.spec, node):
        return False
    if not constraint.honors_taints:
        return True
    taints = (node.get("spec") or {}).get("taints") or ()
    return untolerated_taint(pod.spec.get("tolerations") or (), taints) is None


def _spread_pods(term: Term, info: NodeInfo) -> int:
    """Count a node's pods for a constraint: no terminating ones, and none for an empty selector."""
    if term.selector is None or not term.selector.requirements:
        return 0
    return sum(not pod.is_terminating and term.matches(pod, {}) for pod in info.pods.values())


def _affinity_domains(
    terms: Sequence[Term], nodes: Iterable[NodeInfo], namespace_labels: NamespaceLabels
) -> Domains:
    """Return the domains with a pod that matches all terms; one pod for each is not enough."""
    found: Domains = set()
    for info in nodes if terms else ():
        pods = info.pods.values()
        if any(all(term.matches(pod, namespace_labels) for term in terms) for pod in pods):
            labels = node_labels(info)
            found.update((term.key, labels[term.key]) for term in terms if term.key in labels)
    return found


def _existing_anti_affinity(
    pod: PodInfo, nodes: Iterable[NodeInfo], namespace_labels: NamespaceLabels
) -> Domains:
    """Return the domains from which the anti-affinity of placed pods excludes the pod."""
    found: Domains = set()
    for info in nodes:
        for other in info.pods.values():
            for term in other.rules.anti_affinity:
                domain = node_labels(info).get(term.key)
                if domain is not None and term.matches(pod, namespace_labels):
                    found.add((term.key, domain))
    return found
