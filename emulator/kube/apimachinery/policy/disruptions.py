"""How many disruptions PodDisruptionBudgets allow, for the controller and for evictions.

Source: k8s.io/kubernetes/pkg/registry/core/pod/storage/eviction.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import Object, dig, is_true, items, name_of, sub
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    from collections.abc import Iterable

# A pod that was evicted is gone after this time, or it counts again (DeletionTimeout).
DELETION_TIMEOUT_S: Final = 120.0
# Evictions that the controller has not seen yet (MaxDisruptedPodSize).
MAX_DISRUPTED_PODS: Final = 2000
# When to try again if a budget's numbers are old.
RETRY_AFTER_S: Final = 10


def covers(budget: Object, pod: Object) -> bool:
    """Whether a budget of the pod's namespace selects it; an empty selector selects all."""
    try:
        selector = from_label_selector(dig(budget, "spec", "selector"))
    except SelectorError:
        return False
    return selector is not None and selector.matches(pod["metadata"].get("labels") or {})


def needs_no_budget(pod: Object) -> bool:
    """A pod that does not run, or is being deleted, disrupts nothing."""
    phase = dig(pod, "status", "phase")
    return phase in ("Succeeded", "Failed", "Pending") or bool(
        pod["metadata"].get("deletionTimestamp")
    )


def budget_of(pod: Object, budgets: Iterable[Object]) -> Object | None:
    """The one budget that covers a pod; StatusError 500 if there are several."""
    found = [budget for budget in budgets if covers(budget, pod)]
    if len(found) > 1:
        text = (
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does "
            "not support."
        )
        raise errors.StatusError(500, "", text)
    return found[0] if found else None


def lets_go_unready(budget: Object, pod: Object) -> bool:
    """Whether a pod may go without being counted, because it is not ready."""
    if is_true(pod, "Ready"):
        return False
    if dig(budget, "spec", "unhealthyPodEvictionPolicy") == "AlwaysAllow":
        return True
    wanted = dig(budget, "status", "desiredHealthy") or 0
    return 0 < wanted <= (dig(budget, "status", "currentHealthy") or 0)


def take(budget: Object, pod: str, now: float) -> Object:
    """The budget with one disruption less, for a pod of this name; StatusError 429 for none left.

    ``budget`` is changed in place.
    """
    name, status = name_of(budget), sub(budget, "status")
    if (status.get("observedGeneration") or 0) < (budget["metadata"].get("generation") or 0):
        raise still_processed(name)
    disrupted = sub(status, "disruptedPods")
    if len(disrupted) > MAX_DISRUPTED_PODS:
        text = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"
        raise errors.forbidden("poddisruptionbudget", "policy", name, text)
    allowed = status.get("disruptionsAllowed") or 0
    if allowed <= 0:
        wanted, healthy = status.get("desiredHealthy") or 0, status.get("currentHealthy") or 0
        text = (
            f"The disruption budget {name} needs {wanted} healthy pods and has {healthy} currently"
        )
        raise _rejection(text)
    status["disruptionsAllowed"] = allowed - 1
    note_allowed(status, now)
    disrupted[pod] = rfc3339(now)
    return budget


def note_allowed(status: Object, now: float, failure: str = "") -> None:
    """Bring the condition DisruptionAllowed in line with the numbers, in place."""
    allowed = status.get("disruptionsAllowed") or 0
    reason = "SufficientPods" if allowed > 0 else "InsufficientPods"
    state = "True" if allowed > 0 and not failure else "False"
    conditions = items(status, "conditions")
    known = next((c for c in conditions if c.get("type") == "DisruptionAllowed"), None)
    since = known["lastTransitionTime"] if known and known["status"] == state else rfc3339(now)
    condition = {
        "type": "DisruptionAllowed",
        "status": state,
        "observedGeneration": status.get("observedGeneration") or 0,
        "lastTransitionTime": since,
        "reason": "SyncFailed" if failure else reason,
        "message": failure,
    }
    status["conditions"] = [c for c in conditions if c is not known] + [condition]


def still_processed(budget: str) -> errors.StatusError:
    """429 while a budget's numbers are older than the budget, or its pods."""
    text = f"The disruption budget {budget} is still being processed by the server."
    return _rejection(text, retryAfterSeconds=RETRY_AFTER_S)


def _rejection(cause: str, **details: Any) -> errors.StatusError:
    text = "Cannot evict pod as it would violate the pod's disruption budget."
    causes = [{"reason": "DisruptionBudget", "message": cause}]
    return errors.StatusError(429, "TooManyRequests", text, {"causes": causes, **details})
