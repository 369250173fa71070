"""The status of a PodDisruptionBudget; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/disruption.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.numbers import scaled_value
from podwire.agents.controllers.shared.core.pods import is_ready
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.policy.disruptions import DELETION_TIMEOUT_S, note_allowed
from podwire.emulator.kube.client.meta import controller_of, is_deleting, parse_time

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class BudgetPlan(NamedTuple):
    """The new status, and when it changes without an event; pods that evictions left alone."""

    status: Object
    again_s: float | None = None
    not_deleted: tuple[Object, ...] = ()


def needs_scales(budget: Object) -> bool:
    """Whether the wanted number depends on how many pods there should be."""
    least = budget["spec"].get("minAvailable")
    return budget["spec"].get("maxUnavailable") is not None or isinstance(least, str)


def controllers_of(pods: Iterable[Object]) -> dict[str, Mapping[str, Any]]:
    """The controllers of pods, by uid."""
    found = (controller_of(pod) for pod in pods)
    return {owner["uid"]: owner for owner in found if owner is not None}


def plan_budget(budget: Object, pods: Sequence[Object], scale: int, now: float) -> BudgetPlan:
    """Count the budget's pods; ``scale`` is how many their controllers want together."""
    spec, known = budget["spec"], budget.get("status") or {}
    most, least = spec.get("maxUnavailable"), spec.get("minAvailable")
    expected = scale if needs_scales(budget) else len(pods)
    if most is not None:
        desired = max(0, expected - scaled_value(most, expected, round_up=True))
    else:
        desired = scaled_value(least, expected, round_up=True)
    disrupted: Object = {}
    waits: list[float] = []
    not_deleted = []
    times = known.get("disruptedPods") or {}
    for pod in pods:
        evicted = times.get(name_of(pod))
        if evicted is None or is_deleting(pod):
            continue
        left_s = parse_time(evicted) + DELETION_TIMEOUT_S - now
        if left_s > 0:
            disrupted[name_of(pod)] = evicted
            waits.append(left_s)
        else:
            not_deleted.append(pod)
    healthy = sum(
        is_ready(pod) and not is_deleting(pod) and name_of(pod) not in disrupted for pod in pods
    )
    allowed = max(0, healthy - desired) if expected > 0 else 0
    status: Object = {
        "disruptionsAllowed": allowed,
        "currentHealthy": healthy,
        "desiredHealthy": desired,
        "expectedPods": expected,
        "observedGeneration": budget["metadata"].get("generation", 0),
        "conditions": copy.deepcopy(known.get("conditions") or []),
    }
    if disrupted:
        status["disruptedPods"] = disrupted
    note_allowed(status, now)
    return BudgetPlan(status, soonest(*waits), tuple(not_deleted))


def failed_status(budget: Object, why: str, now: float) -> Object:
    """The status if the pods cannot be counted: nothing may be evicted."""
    status = copy.deepcopy(budget.get("status") or {})
    numbers = ("currentHealthy", "desiredHealthy", "expectedPods")
    status = {**dict.fromkeys(numbers, 0), **status, "disruptionsAllowed": 0}
    status["observedGeneration"] = budget["metadata"].get("generation", 0)
    note_allowed(status, now, why)
    return status
