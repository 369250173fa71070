"""Selects the victims to preempt for a pod of higher priority; pure.

On each node that only lacks resources, all pods of lower priority are tentatively removed, and as
many as possible restored, the most important first.  The least disrupted node is chosen.  Source:
k8s.io/kubernetes/pkg/scheduler/framework/{preemption,plugins/defaultpreemption}.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import Selector, SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo

# Nodes on which it is tried: enough for a good choice among many.
MIN_CANDIDATES: Final = 100
MIN_SHARE: Final = 10
NOT_HELPFUL: Final = "Preemption is not helpful for scheduling"
NO_VICTIMS: Final = "No preemption victims found for incoming pod"
NEVER: Final = "not eligible due to preemptionPolicy=Never."
WAITS: Final = "not eligible due to a terminating pod on the nominated node."


class Budget(NamedTuple):
    """A PodDisruptionBudget: how many of its pods may go, but for those that are going."""

    namespace: str
    name: str
    selector: Selector
    allowed: int
    going: frozenset[str]

    def guards(self, pod: PodInfo) -> bool:
        """Whether it counts a pod."""
        return (
            pod.namespace == self.namespace
            and pod.name not in self.going
            and self.selector.matches(pod.labels)
        )


def read_budgets(budgets: Iterable[Mapping[str, Any]]) -> tuple[Budget, ...]:
    """Read PodDisruptionBudgets; preemption ignores those with an empty selector."""
    found = []
    for each in budgets:
        try:
            selector = from_label_selector((each.get("spec") or {}).get("selector"))
        except SelectorError:
            continue
        if selector is not None and selector.requirements:
            status = each.get("status") or {}
            allowed = int(status.get("disruptionsAllowed") or 0)
            going = frozenset(status.get("disruptedPods") or ())
            found.append(Budget(namespace_of(each), name_of(each), selector, allowed, going))
    return tuple(found)


class Preemption(NamedTuple):
    """``victims`` leave ``node``; ``broken`` of them against a budget."""

    node: str
    victims: tuple[PodInfo, ...]
    broken: int = 0


def find_victims(
    pod: PodInfo,
    candidates: Sequence[NodeInfo],
    budgets: Iterable[Budget],
    refusals: Callable[[NodeInfo], Sequence[str]],
) -> tuple[Preemption | None, list[Sequence[str]]]:
    """Return the best way, or for each candidate why there is none.

    ``refusals`` explains why the pod does not fit on a node with other pods than it has now.
    """
    found: list[Preemption] = []
    reasons: list[Sequence[str]] = []
    enough = max(MIN_CANDIDATES, len(candidates) * MIN_SHARE // 100)
    for info in candidates:
        candidate = _on_node(pod, info, budgets, refusals)
        if isinstance(candidate, Preemption):
            found.append(candidate)
            if len(found) == enough:
                break
        else:
            reasons.append(candidate)
    if not found:
        return None, reasons
    # The one whose most important victims run for the shortest time, if all else is equal.
    found.sort(key=_since, reverse=True)
    return min(found, key=_harm), []


def _on_node(
    pod: PodInfo,
    info: NodeInfo,
    budgets: Iterable[Budget],
    refusals: Callable[[NodeInfo], Sequence[str]],
) -> Preemption | Sequence[str]:
    lower = [other for other in info.pods.values() if other.priority < pod.priority]
    if not lower:
        return (NO_VICTIMS,)
    left = info.copy()
    for other in lower:
        left.remove(other.uid)
    if against := refusals(left):
        return against
    lower.sort(key=_importance)
    victims: list[PodInfo] = []
    broken = 0
    for number, group in enumerate(_split(lower, budgets)):
        for other in group:
            left.add(other)
            if refusals(left):
                left.remove(other.uid)
                victims.append(other)
                broken += number == 0
    return Preemption(info.name, tuple(sorted(victims, key=_importance)), broken)


def _importance(pod: PodInfo) -> tuple[int, str]:
    """The most important first: a higher priority, then an older pod."""
    return -pod.priority, pod.created


def _split(
    pods: Iterable[PodInfo], budgets: Iterable[Budget]
) -> tuple[list[PodInfo], list[PodInfo]]:
    """Pods that may not go by a budget if those before them go, and the others."""
    guarded: list[PodInfo] = []
    free: list[PodInfo] = []
    used: Counter[Budget] = Counter()
    for pod in pods:
        guards = [budget for budget in budgets if budget.guards(pod)]
        used.update(guards)
        is_guarded = any(used[budget] > budget.allowed for budget in guards)
        (guarded if is_guarded else free).append(pod)
    return guarded, free


def _harm(candidate: Preemption) -> tuple[int, int, int, int]:
    priorities = [victim.priority for victim in candidate.victims]
    # Each victim counts, also one of a negative priority.
    total = sum(priority + (1 << 31) for priority in priorities)
    return candidate.broken, max(priorities), total, len(priorities)


def _since(candidate: Preemption) -> str:
    highest = max(victim.priority for victim in candidate.victims)
    return min(victim.created for victim in candidate.victims if victim.priority == highest)
