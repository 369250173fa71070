"""Parses a pod's affinity and anti-affinity to other pods, and its spread constraints; pure.

``topology`` enforces the required rules, and ``preferences`` scores the preferred ones.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import (
    Requirement,
    Selector,
    SelectorError,
    from_label_selector,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.scheduler.core.cluster import PodInfo

    # The labels of each namespace, by its name.
    NamespaceLabels = Mapping[str, Mapping[str, str]]

_REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
_PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"


class Term(NamedTuple):
    """Selects pods by ``selector`` (None: no pod); ``key`` is the topologyKey.

    The pods are those in ``namespaces`` and in the namespaces that ``namespace_selector`` matches.
    """

    key: str
    selector: Selector | None
    namespaces: tuple[str, ...]
    namespace_selector: Selector | None = None

    def matches(self, pod: PodInfo, namespace_labels: NamespaceLabels) -> bool:
        """Check whether the term selects a pod."""
        if pod.namespace not in self.namespaces:
            if self.namespace_selector is None:
                return False
            if not self.namespace_selector.matches(namespace_labels.get(pod.namespace, {})):
                return False
        return self.selector is not None and self.selector.matches(pod.labels)


class Spread(NamedTuple):
    """No domain may have over ``max_skew`` pods more than the one with the fewest.

    With fewer than ``min_domains`` domains, the fewest is 0.  The two policies say whether the
    pod's node affinity and the nodes' taints exclude nodes from the count.
    """

    term: Term
    max_skew: int
    min_domains: int = 1
    honors_affinity: bool = True
    honors_taints: bool = False


class Rules(NamedTuple):
    """The rules of a pod; most pods have none."""

    affinity: tuple[Term, ...] = ()
    anti_affinity: tuple[Term, ...] = ()
    spread: tuple[Spread, ...] = ()
    # Preferred terms with their weights, which are negative for anti-affinity.
    preferred: tuple[tuple[int, Term], ...] = ()
    # Constraints with ScheduleAnyway; None for a pod without any constraints.
    even: tuple[Spread, ...] | None = None
    # Whether a term selects namespaces by their labels.
    needs_namespace_labels: bool = False


NO_RULES: Final = Rules()


class _Owner(NamedTuple):
    """The pod that has the rules, to which they refer without naming it."""

    namespace: str
    labels: Mapping[str, str]


def rules_of(spec: Mapping[str, Any], namespace: str, labels: Mapping[str, str]) -> Rules:
    """Parse the spec of a pod with this namespace and these labels."""
    affinity = spec.get("affinity") or {}
    near, far = (affinity.get(kind) or {} for kind in ("podAffinity", "podAntiAffinity"))
    constraints = spec.get("topologySpreadConstraints") or ()
    if not near and not far and not constraints:
        return NO_RULES
    strict = [each for each in constraints if each.get("whenUnsatisfiable") != "ScheduleAnyway"]
    loose = [each for each in constraints if each not in strict]
    owner = _Owner(namespace, labels)
    required = tuple(_term(each, owner) for each in near.get(_REQUIRED) or ())
    forbidden = tuple(_term(each, owner) for each in far.get(_REQUIRED) or ())
    preferred = (*_weighted(near, owner, 1), *_weighted(far, owner, -1))
    terms = (*required, *forbidden, *(term for _, term in preferred))
    return Rules(
        affinity=required,
        anti_affinity=forbidden,
        spread=tuple(_spread(each, owner) for each in strict),
        preferred=preferred,
        even=tuple(_spread(each, owner) for each in loose) if constraints else None,
        needs_namespace_labels=any(
            term.namespace_selector is not None and term.namespace_selector.requirements
            for term in terms
        ),
    )


def _spread(constraint: Mapping[str, Any], owner: _Owner) -> Spread:
    return Spread(
        _term(constraint, owner),
        max_skew=int(constraint.get("maxSkew") or 1),
        min_domains=int(constraint.get("minDomains") or 1),
        honors_affinity=constraint.get("nodeAffinityPolicy") != "Ignore",
        honors_taints=constraint.get("nodeTaintsPolicy") == "Honor",
    )


def _weighted(rules: Mapping[str, Any], owner: _Owner, sign: int) -> Iterable[tuple[int, Term]]:
    for each in rules.get(_PREFERRED) or ():
        yield sign * int(each.get("weight") or 0), _term(each.get("podAffinityTerm") or {}, owner)


def _term(document: Mapping[str, Any], owner: _Owner) -> Term:
    selector = _selector(document.get("labelSelector"))
    from_own_labels = [
        Requirement(key, operator, (owner.labels[key],))
        for field, operator in (("matchLabelKeys", "in"), ("mismatchLabelKeys", "notin"))
        for key in document.get(field) or ()
        if key in owner.labels
    ]
    if selector is not None and from_own_labels:
        selector = Selector((*selector.requirements, *from_own_labels))
    namespaces = tuple(document.get("namespaces") or ())
    namespace_selector = _selector(document.get("namespaceSelector"))
    if not namespaces and namespace_selector is None:
        namespaces = (owner.namespace,)
    return Term(str(document.get("topologyKey") or ""), selector, namespaces, namespace_selector)


def _selector(document: Mapping[str, Any] | None) -> Selector | None:
    """Parse a label selector; None, which selects nothing, if it is missing or invalid."""
    try:
        return from_label_selector(document)
    except SelectorError:
        return None
