"""Creates and accepts GatewayClasses, and builds the conditions that all kinds report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Patch
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.gateway.kinds import CLASS_NAME, CLASSES, CONTROLLER_NAME
from podwire.emulator.kube.gateway.support import FEATURES, class_problem

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.gateway.references import GatewayProblem


def gateway_class() -> Object:
    """Return the class that every cluster has, with the status of having always been accepted."""
    obj: Object = {
        "apiVersion": CLASSES.api_version,
        "kind": CLASSES.kind,
        "metadata": {"name": CLASS_NAME},
        "spec": {"controllerName": CONTROLLER_NAME},
    }
    conditions = stamped([condition("Accepted", None)], obj, old_status=None, now=0)
    return obj | {"status": {"conditions": conditions, "supportedFeatures": _features()}}


def plan_class(obj: Object, now: float) -> list[Patch]:
    """Return the patch for the status of a class of the built-in controller, if it needs one."""
    if dig(obj, "spec", "controllerName") != CONTROLLER_NAME:
        return []
    accepted = condition("Accepted", class_problem(obj))
    conditions = stamped([accepted], obj, old_status=obj.get("status"), now=now)
    return update_status(CLASSES, obj, {"conditions": conditions})


def plan_features(obj: Object) -> list[Patch]:
    """Return the patch for ``supportedFeatures`` of a built-in class, if it needs one.

    It is separate from the conditions, because older definitions prune or reject the field.
    """
    if dig(obj, "spec", "controllerName") != CONTROLLER_NAME:
        return []
    if dig(obj, "status", "supportedFeatures") == _features():
        return []
    return [Patch.status(CLASSES, obj, {"supportedFeatures": _features()})]


def _features() -> list[Object]:
    return [{"name": name} for name in FEATURES]


def condition(type_: str, problem: GatewayProblem | None) -> Object:
    """Return a false condition with a problem's reason and message, or a true one for None."""
    if problem is None:
        return {"type": type_, "status": "True", "reason": type_, "message": ""}
    return {"type": type_, "status": "False", "reason": problem.reason, "message": problem.message}


def stamped(
    conditions: Iterable[Object], obj: Object, *, old_status: object, now: float
) -> list[Object]:
    """Return conditions with the object's generation and the time of their last transition.

    A condition that has the same status in ``old_status`` keeps its time.
    """
    old_times = {}
    for old in items(old_status, "conditions"):
        if isinstance(old, dict):
            old_times[old.get("type"), old.get("status")] = old.get("lastTransitionTime")
    generation = obj["metadata"].get("generation", 1)
    result = []
    for new in conditions:
        time = old_times.get((new["type"], new["status"])) or rfc3339(now)
        result.append(new | {"observedGeneration": generation, "lastTransitionTime": time})
    return result


def update_status(resource: Resource, obj: Object, status: Object) -> list[Patch]:
    """Return the patch that sets lists in an object's status, or none if it already has them.

    The patch fails if the object has changed meanwhile.
    """
    is_current = all((dig(obj, "status", field) or []) == value for field, value in status.items())
    if is_current:
        return []
    body = {"metadata": {"resourceVersion": obj["metadata"]["resourceVersion"]}, "status": status}
    return [Patch.of(resource, obj, body, subresource="status")]
