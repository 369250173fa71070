"""Applying the four kinds of patches to an object."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.definitions import shapes
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.patch import jsonpatches, mergepatch, strategic
from podwire.emulator.kube.apimachinery.status import (
    StatusError,
    bad_request,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

JSON_PATCH: Final = "application/json-patch+json"
MERGE: Final = "application/merge-patch+json"
STRATEGIC: Final = "application/strategic-merge-patch+json"
APPLY: Final = "application/apply-patch+yaml"
PATCH_TYPES: Final = (JSON_PATCH, MERGE, STRATEGIC, APPLY)
# Operations of one JSON patch (apiserver maxJSONPatchOperations).
MAX_JSON_PATCH_OPERATIONS: Final = 10_000


def apply_patch(media: str, data: bytes, old: Object, resource: ResourceType) -> Object:
    """The patched object, which may share parts with ``old``.  StatusError 400 or 422."""
    new = _patched(media, data, old, resource)
    if name_of(old) and not name_of(new) and isinstance(new.get("metadata") or {}, dict):
        raise bad_request(
            f"the name of the object ({name_of(old)} based on URL) was undeterminable: "
            "name must be provided"
        )
    return new


def _patched(media: str, data: bytes, old: Object, resource: ResourceType) -> Object:
    try:
        patch = strict.load_patch(data)
    except strict.DecodeError as error:
        raise bad_request(f"error decoding patch: {error}") from None
    if patch is None and media != MERGE:  # as in Go, null is the empty value
        patch = [] if media == JSON_PATCH else {}
    if media == JSON_PATCH:
        return json_patch(patch, old)
    if not isinstance(patch, dict):
        text = (
            f"json: cannot unmarshal {strict.json_name(patch)} into Go value of type "
            "map[string]interface {}"
        )
        raise bad_request(text if media == STRATEGIC else f"error decoding patch: {text}")
    if media == MERGE:
        if resource.strategy.has_schema:  # other kinds lose their nulls later
            patch = mergepatch.without_nulls_in_lists(patch)
        merged: Object = mergepatch.apply(old, patch)
        return merged
    try:
        return strategic.apply(old, patch, resource.schema, shapes())
    except strategic.PatchError as error:
        raise bad_request(str(error)) from None


def _is_operation(value: Any) -> bool:
    if not isinstance(value, dict):
        return value is None
    return all(isinstance(value.get(key), str | None) for key in ("op", "path", "from"))


def json_patch(patch: Any, old: Object) -> Object:
    """An object with operations of RFC 6902 applied.  StatusError 400, 413 or 422."""
    if not isinstance(patch, list) or not all(map(_is_operation, patch)):
        raise bad_request(
            "error decoding patch: json: cannot unmarshal "
            f"{strict.json_name(patch)} into Go value of type []handlers.jsonPatchOp"
        )
    if len(patch) > MAX_JSON_PATCH_OPERATIONS:
        raise StatusError(
            413,
            "RequestEntityTooLarge",
            f"The allowed maximum operations in a JSON patch is {MAX_JSON_PATCH_OPERATIONS}, "
            f"got {len(patch)}",
        )
    try:
        out = jsonpatches.apply(patch, old)
    except jsonpatches.PatchError as error:
        # Clients do not get the reason, as upstream.
        text = "the server rejected our request due to an error in our request"
        raise StatusError(422, "Invalid", text, {}) from error
    if not isinstance(out, dict):
        raise bad_request("the patched object is not a JSON object")
    return out
