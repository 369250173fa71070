"""The patches of ``kubectl apply``: fields that a manifest sets or no longer sets."""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.patch import fieldset

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
# Lists whose items the server merges by a field, as types declare it (patchMergeKey).
MERGE_KEYS: Final[Mapping[str, tuple[str, ...]]] = {
    "containers": ("name",),
    "initContainers": ("name",),
    "env": ("name",),
    "volumes": ("name",),
    "imagePullSecrets": ("name",),
    "volumeMounts": ("mountPath",),
    "ports": ("containerPort", "port"),
    "hostAliases": ("ip",),
}


def with_record(obj: Object) -> Object:
    """The object with itself as an annotation, from which the next ``apply`` sees what is gone."""
    plain = json.loads(json.dumps(obj))
    annotations = plain.setdefault("metadata", {}).get("annotations") or {}
    plain["metadata"]["annotations"] = {
        name: value for name, value in annotations.items() if name != LAST_APPLIED
    }
    text = json.dumps(plain, separators=(",", ":"), sort_keys=True, ensure_ascii=False) + "\n"
    record = {**plain["metadata"]["annotations"], LAST_APPLIED: text}
    return {**plain, "metadata": {**plain["metadata"], "annotations": record}}


def last_applied(live: Object) -> Object | None:
    """What was applied last, None if that is not known."""
    text = (live["metadata"].get("annotations") or {}).get(LAST_APPLIED)
    try:
        found = json.loads(text) if text else None
    except ValueError:
        return None
    return found if isinstance(found, dict) else None


def migration(live: Object, manager: str) -> Object | None:
    """Return the merge patch that gives the fields of client-side apply to a server-side manager.

    None if there are none.  Under kubectl's default manager, a separate one keeps the annotation.
    """
    metadata = live["metadata"]
    entries = metadata.get("managedFields") or []
    of_object = [each for each in entries if not each.get("subresource")]
    record: Object = {"f:metadata": {"f:annotations": {f"f:{LAST_APPLIED}": {}}}}
    earlier = [
        each
        for each in of_object
        if each["operation"] == "Update" and fieldset.intersection(each["fieldsV1"], record)
    ]
    own = [x for x in of_object if (x["manager"], x["operation"]) == (manager, "Apply")]
    if not (earlier and own):
        return None
    fields = functools.reduce(fieldset.union, (each["fieldsV1"] for each in (*own, *earlier)))
    migrated = [own[0] | {"fieldsV1": fields}]
    if manager == "kubectl":
        migrated.append(own[0] | {"manager": "kubectl-last-applied", "fieldsV1": record})
    others = [each for each in entries if each not in (*own, *earlier)]
    version = metadata["resourceVersion"]
    return {"metadata": {"resourceVersion": version, "managedFields": [*others, *migrated]}}


def is_same(before: Object, after: Object) -> bool:
    """Whether two states of an object differ only in what controllers write in between."""

    def wanted(obj: Object) -> Object:
        own = ("resourceVersion", "managedFields")
        metadata = {name: value for name, value in obj["metadata"].items() if name not in own}
        return {**obj, "metadata": metadata, "status": None}

    return wanted(before) == wanted(after)


def patch(before: Object, wanted: Object, *, merges_lists: bool) -> Object:
    """Return the patch that sets ``wanted``, and deletes the fields that only ``before`` has.

    ``merges_lists`` is False for custom resources, whose lists are replaced.
    """
    found: Object = {name: None for name in before if name not in wanted}
    for name, value in wanted.items():
        old = before.get(name)
        if isinstance(value, dict):
            inner = old if isinstance(old, dict) else {}
            found[name] = patch(inner, value, merges_lists=merges_lists)
        elif isinstance(value, list) and isinstance(old, list) and merges_lists:
            found[name] = _items(name, old, value)
        else:
            found[name] = value
    return found


def _items(field: str, before: list[Any], wanted: list[Any]) -> list[Any]:
    everything = [*before, *wanted]
    if not everything or not all(isinstance(each, dict) for each in everything):
        return wanted
    keys = MERGE_KEYS.get(field, ())
    key = next((key for key in keys if all(key in each for each in everything)), None)
    if key is None:
        return wanted
    old = {each[key]: each for each in before}
    left = {each[key] for each in wanted}
    found = [patch(old.get(each[key], {}), each, merges_lists=True) for each in wanted]
    return found + [{key: name, "$patch": "delete"} for name in old if name not in left]
