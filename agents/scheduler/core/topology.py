"""Pod affinity, anti-affinity and topology spread constraints; pure.

The hard constraints: required affinity and anti-affinity, also that of pods already placed, and
spread constraints with ``DoNotSchedule``.  For soft ones see ``preferences``.  A term's namespaces
are those it lists, all for an empty ``namespaceSelector``, else the pod's own.  Source:
k8s.io/kubernetes/pkg/scheduler/framework/plugins/{interpodaffinity,podtopologyspread}.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery.labels import (
    Requirement,
    Selector,
    SelectorError,
    from_label_selector,
)
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.placement import matches_node_affinity

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo

AFFINITY = "node(s) didn't match pod affinity rules"
ANTI_AFFINITY = "node(s) didn't match pod anti-affinity rules"
EXISTING_ANTI_AFFINITY = "node(s) didn't satisfy existing pods anti-affinity rules"
SPREAD = "node(s) didn't match pod topology spread constraints"
SPREAD_NO_LABEL = f"{SPREAD} (missing required label)"
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


class Term(NamedTuple):
    """Selects pods by labels and ``namespaces`` (empty: all); ``key`` is the topologyKey."""

    key: str
    selector: Selector
    namespaces: tuple[str, ...]

    def matches(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Whether the term selects a pod."""
        return (not self.namespaces or namespace in self.namespaces) and self.selector.matches(
            labels
        )


class Own(NamedTuple):
    """What a pod's rules refer to without naming it."""

    namespace: str
    labels: Mapping[str, str]


class Spread(NamedTuple):
    """No domain may have over ``max_skew`` pods more than the one with the fewest.

    With fewer than ``min_domains`` one without any pods is taken to be there as well.
    """

    term: Term
    max_skew: int
    min_domains: int = 1


class Rules(NamedTuple):
    """The rules of a pod; most pods have none."""

    affinity: tuple[Term, ...] = ()
    anti_affinity: tuple[Term, ...] = ()
    spread: tuple[Spread, ...] = ()
    # Wishes, with their weights: negative for pods to stay away from.
    preferred: tuple[tuple[int, Term], ...] = ()
    # Constraints with ScheduleAnyway; None for a pod without any constraints.
    even: tuple[Spread, ...] | None = None


NO_RULES = Rules()


def rules_of(
    spec: Mapping[str, Any], namespace: str, labels: Mapping[str, str] | None = None
) -> Rules:
    """Parse a pod's spec; terms without a valid selector select nothing and are left out."""
    affinity = spec.get("affinity") or {}
    near, far = (affinity.get(kind) or {} for kind in ("podAffinity", "podAntiAffinity"))
    constraints = spec.get("topologySpreadConstraints") or ()
    if not near and not far and not constraints:
        return NO_RULES
    strict = [each for each in constraints if each.get("whenUnsatisfiable") != "ScheduleAnyway"]
    loose = [each for each in constraints if each not in strict]
    own = Own(namespace, labels or {})
    return Rules(
        tuple(_terms(near.get(_REQUIRED) or (), own)),
        tuple(_terms(far.get(_REQUIRED) or (), own)),
        _spreads(strict, own),
        (*_weighted(near, own, 1), *_weighted(far, own, -1)),
        _spreads(loose, own) if constraints else None,
    )


def _spreads(constraints: Iterable[Mapping[str, Any]], own: Own) -> tuple[Spread, ...]:
    return tuple(
        Spread(
            term,
            int(constraint.get("maxSkew") or 1),
            int(constraint.get("minDomains") or 1),
        )
        for constraint in constraints
        for term in _terms((constraint,), own)
    )


def _weighted(rules: Mapping[str, Any], own: Own, sign: int) -> Iterable[tuple[int, Term]]:
    for wish in rules.get(_PREFERRED) or ():
        for term in _terms((wish.get("podAffinityTerm") or {},), own):
            yield sign * int(wish.get("weight") or 0), term


def _terms(documents: Iterable[Mapping[str, Any]], own: Own) -> Iterable[Term]:
    for document in documents:
        try:
            selector = from_label_selector(document.get("labelSelector"))
        except SelectorError:
            continue
        if selector is None:
            continue
        same = [
            Requirement(key, operator, (own.labels[key],))
            for field, operator in (("matchLabelKeys", "in"), ("mismatchLabelKeys", "notin"))
            for key in document.get(field) or ()
            if key in own.labels
        ]
        if same:
            selector = Selector((*selector.requirements, *same))
        named = tuple(document.get("namespaces") or ())
        everywhere = document.get("namespaceSelector") == {} and not named
        namespaces = () if everywhere else (named or (own.namespace,))
        yield Term(str(document.get("topologyKey") or ""), selector, namespaces)


class Topology:
    """The pods in each topology domain, counted once for the scheduling of one pod."""

    __slots__ = ("_affinity", "_anti_affinity", "_existing", "_pod", "_spread")

    def __init__(self, pod: PodInfo, nodes: Sequence[NodeInfo]) -> None:
        self._pod = pod
        self._affinity = [(term, count_pods(term, nodes)) for term in pod.rules.affinity]
        self._anti_affinity = [(term, count_pods(term, nodes)) for term in pod.rules.anti_affinity]
        self._existing = _existing_anti_affinity(pod, nodes)
        eligible = [n for n in nodes if n.node and matches_node_affinity(pod.spec, n.node)]
        self._spread = [
            (constraint, count_pods(constraint.term, eligible, every_domain=True))
            for constraint in pod.rules.spread
        ]

    def reason_not_to_fit(self, info: NodeInfo) -> str:
        """Why the pod cannot run on this node, empty if it can."""
        labels = labels_of(info.node) if info.node is not None else {}
        for constraint, counts in self._spread:
            term = constraint.term
            if term.key not in labels:
                return SPREAD_NO_LABEL
            itself = term.matches(self._pod.namespace, self._pod.labels)
            here = counts[labels[term.key]] + itself
            least = min(counts.values(), default=0) if len(counts) >= constraint.min_domains else 0
            if here - least > constraint.max_skew:
                return SPREAD
        if not all(
            self._satisfies_affinity(term, counts, labels) for term, counts in self._affinity
        ):
            return AFFINITY
        if any(
            term.key in labels and counts[labels[term.key]] for term, counts in self._anti_affinity
        ):
            return ANTI_AFFINITY
        if any(item in self._existing for item in labels.items()):
            return EXISTING_ANTI_AFFINITY
        return ""

    def _satisfies_affinity(
        self, term: Term, counts: Counter[str], labels: Mapping[str, str]
    ) -> bool:
        if term.key not in labels:
            return False
        if counts[labels[term.key]]:
            return True
        # Allow the first pod of a group whose affinity selects the group itself.
        return not counts.total() and term.matches(self._pod.namespace, self._pod.labels)


def topology_for(
    pod: PodInfo, nodes: Sequence[NodeInfo], *, has_anti_affinity: bool
) -> Topology | None:
    """The topology for a pod, None if no rules apply.

    ``has_anti_affinity``: whether a placed pod has anti-affinity rules.
    """
    rules = pod.rules
    if not (rules.affinity or rules.anti_affinity or rules.spread or has_anti_affinity):
        return None
    return Topology(pod, nodes)


def count_pods(
    term: Term, nodes: Iterable[NodeInfo], *, every_domain: bool = False
) -> Counter[str]:
    counts: Counter[str] = Counter()
    for info in nodes:
        domain = labels_of(info.node).get(term.key) if info.node is not None else None
        if domain is None:
            continue
        found = sum(term.matches(other.namespace, other.labels) for other in info.pods.values())
        if found or every_domain:
            counts[domain] += found
    return counts


def _existing_anti_affinity(pod: PodInfo, nodes: Iterable[NodeInfo]) -> dict[tuple[str, str], None]:
    """The (key, domain) pairs from which the anti-affinity of placed pods excludes the pod."""
    found: dict[tuple[str, str], None] = {}
    for info in nodes:
        for other in info.pods.values():
            for term in other.rules.anti_affinity:
                domain = labels_of(info.node).get(term.key) if info.node is not None else None
                if domain is not None and term.matches(pod.namespace, pod.labels):
                    found[(term.key, domain)] = None
    return found
