"""Compares stored objects with the wanted ones, and hands their fields over to users."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.addon_kinds import BUILT_IN_LABEL

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# The field manager of the control plane's writes, which is its clients' user agent.
MANAGER: Final = "podwire"


def contains(found: Any, wanted: Any) -> bool:
    """Return whether a stored value has all of the wanted one; a wanted None must be absent."""
    if isinstance(wanted, dict):
        holder = found if isinstance(found, dict) else {}
        return all(contains(holder.get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list):
        if not isinstance(found, list) or len(found) != len(wanted):
            return False
        return all(map(contains, found, wanted, strict=False))
    return bool(found == wanted)


def labelled(obj: Object) -> Object:
    """Return the object with the label."""
    metadata = obj["metadata"]
    labels = {**(metadata.get("labels") or {}), BUILT_IN_LABEL: "true"}
    return {**obj, "metadata": {**metadata, "labels": labels}}


def without_nulls(value: Any) -> Any:
    """Return what a merge patch makes of an absent value."""
    if not isinstance(value, dict):
        return value
    return {key: without_nulls(each) for key, each in value.items() if each is not None}


def release_patch(stored: Object) -> Object | None:
    """Return the merge patch that ends the control plane's management of the spec, or None.

    A user's server-side apply, as by Helm 4, can then replace any field without a conflict.  With
    no entry at all, the API server would invent a manager of all fields.
    """
    entries = items(stored, "metadata", "managedFields")
    others = [each for each in entries if each.get("manager") != MANAGER]
    if not any("f:spec" in each["fieldsV1"] for each in entries if each not in others):
        return None
    own = {
        "manager": MANAGER,
        "operation": "Update",
        "apiVersion": stored["apiVersion"],
        "fieldsType": "FieldsV1",
        "fieldsV1": {"f:metadata": {"f:labels": {f"f:{BUILT_IN_LABEL}": {}}}},
    }
    return {"metadata": {"managedFields": [*others, own]}}
