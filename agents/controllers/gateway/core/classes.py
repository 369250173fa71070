"""The built-in GatewayClass, and the conditions that all kinds report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Patch
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.gateway.kinds import CLASS_NAME, CLASSES, CONTROLLER_NAME
from podwire.emulator.kube.gateway.support import class_problem

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


def gateway_class() -> Object:
    """Return the class that every cluster has; it has always been accepted."""
    head: Object = {"apiVersion": CLASSES.api_version, "kind": CLASSES.kind}
    obj = head | {"metadata": {"name": CLASS_NAME}, "spec": {"controllerName": CONTROLLER_NAME}}
    return obj | {"status": {"conditions": stamped(obj, None, 0, condition("Accepted", None))}}


def condition(type_: str, problem: tuple[str, str] | None) -> Object:
    """Return a condition that is true unless there is a reason and a message against it."""
    reason, message = problem or (type_, "")
    return {"type": type_, "status": str(not problem), "reason": reason, "message": message}


def stamped(obj: Object, old_status: object, now: float, *conditions: Object) -> list[Object]:
    """Add the object's generation to conditions, and the time of their last transition."""
    since = {
        (each.get("type"), each.get("status")): each.get("lastTransitionTime")
        for each in items(old_status, "conditions")
        if isinstance(each, dict)
    }
    return [
        each
        | {
            "observedGeneration": obj["metadata"].get("generation", 1),
            "lastTransitionTime": since.get((each["type"], each["status"])) or rfc3339(now),
        }
        for each in conditions
    ]


def update_status(resource: Resource, obj: Object, status: Object) -> list[Patch]:
    """Return the patch that sets fields of the status, unless the object changes before."""
    if all((dig(obj, "status", key) or []) == value for key, value in status.items()):
        return []
    body = {"metadata": {"resourceVersion": obj["metadata"]["resourceVersion"]}, "status": status}
    return [Patch(resource, namespace_of(obj), name_of(obj), body, "status")]


def plan_class(obj: Object, now: float) -> list[Patch]:
    """Update the status of a class that names the built-in controller."""
    if dig(obj, "spec", "controllerName") != CONTROLLER_NAME:
        return []
    conditions = stamped(obj, obj.get("status"), now, condition("Accepted", class_problem(obj)))
    return update_status(CLASSES, obj, {"conditions": conditions})
