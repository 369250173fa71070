"""Adapts deleted objects, so that the API server accepts the undo that creates them again.

An object has values that the server gave to it, and that a new object cannot have, or can have only
while no other one has taken them.  It also needs its ``prerequisites``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of, namespace_of
from podwire.emulator.kube.changes.prerequisites import namespace_key, prerequisites, restorable
from podwire.emulator.kube.changes.records import ObjectKey, key_of, object_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.changes.records import ObjectChange

# The server derives these labels, and a Job's selector, from the Job's UID.
_JOB_LABELS: Final = ("controller-uid", "batch.kubernetes.io/controller-uid")


def has_deleted_service(changes: Iterable[ObjectChange]) -> bool:
    """Return whether ``with_recreatable_objects`` needs today's Services."""
    for change in changes:
        if change["after"] is None and key_of(object_of(change))[:2] == ("", "Service"):
            return True
    return False


def with_recreatable_objects(
    changes: Sequence[ObjectChange], current: Mapping[ObjectKey, Object], services: Sequence[Object]
) -> list[ObjectChange]:
    """Return the changes with each deletion adapted to today's cluster."""
    # Nothing can be created in a namespace that is still terminating.
    gone = {key_of(object_of(change)) for change in changes if change["after"] is None}
    unusable = gone - current.keys() - restorable(changes, current).keys()
    holders = {value: _service_key(each) for each in services for value in _allocated(each)}

    result: list[ObjectChange] = []
    for change in changes:
        if change["after"] is not None:
            result.append(change)
            continue
        deleted = object_of(change)
        is_partial = change["is_partial"] or namespace_key(deleted) in unusable
        before = _recreatable(deleted, holders)
        adapted: ObjectChange = {**change, "before": before, "is_partial": is_partial}
        if key_of(deleted)[:2] == ("", "Service"):
            removed = [value for value in _allocated(deleted) if value not in _allocated(before)]
            if removed:
                adapted["held"] = [*change["held"], *removed]
        result.append(adapted)

    absent = restorable(result, current)
    for change in result:
        if change["after"] is None and (needs := prerequisites(object_of(change), absent)):
            change["needs"] = needs
    return result


def _service_key(service: Object) -> ObjectKey:
    return ObjectKey("", "Service", namespace_of(service), name_of(service))


def _allocated(service: Object) -> list[str | int]:
    """Return a Service's cluster IPs and node ports."""
    values = [ip for ip in items(service, "spec", "clusterIPs") if ip != "None"]
    values += [port.get("nodePort") for port in items(service, "spec", "ports")]
    values.append(dig(service, "spec", "healthCheckNodePort"))
    return [value for value in values if value]


def _recreatable(deleted: Object, holders: Mapping[str | int, ObjectKey]) -> Object:
    key = key_of(deleted)
    if "spec" not in deleted:
        return deleted
    obj: Object = copy_json(deleted)
    if key[:2] == ("", "Service"):
        taken = {value for value in _allocated(obj) if holders.get(value, key) != key}
        _release(obj["spec"], taken)
    elif key[:2] == ("", "Pod"):
        obj["spec"].pop("ephemeralContainers", None)
    elif key[:2] == ("batch", "Job") and not obj["spec"].get("manualSelector"):
        obj["spec"].pop("selector", None)
        for labelled in (obj, obj["spec"].get("template")):
            for label in _JOB_LABELS:
                (dig(labelled, "metadata", "labels") or {}).pop(label, None)
    return obj


def _release(spec: Object, taken: set[str | int]) -> None:
    """Remove the values that other Services have now, so that the server allocates new ones."""
    if taken.intersection(items(spec, "clusterIPs")):
        spec.pop("clusterIP", None)
        del spec["clusterIPs"]
    if spec.get("healthCheckNodePort") in taken:
        del spec["healthCheckNodePort"]
    for port in items(spec, "ports"):
        if port.get("nodePort") in taken:
            del port["nodePort"]
