"""Finalizers that keep an object as long as others use it; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Patch, Plan
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


def plan_protection(
    obj: Object | None, resource: Resource, finalizer: str, *, is_used: bool
) -> Plan:
    """Add the object's finalizer, and remove it when the object is deleted and unused."""
    if obj is None:
        return Plan()
    meta = obj["metadata"]
    finalizers = list(meta.get("finalizers") or ())
    if is_deleting(obj):
        if is_used or finalizer not in finalizers:
            return Plan()
        finalizers.remove(finalizer)
    elif finalizer in finalizers:
        return Plan()
    else:
        finalizers.append(finalizer)
    # Others may change the list at the same time.
    body = {"metadata": {"finalizers": finalizers, "resourceVersion": meta.get("resourceVersion")}}
    return Plan((Patch.of(resource, obj, body),))
