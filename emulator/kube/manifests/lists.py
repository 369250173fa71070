"""Decides which mappings are lists of objects, and what their items inherit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.manifests.cursor import ITEMS

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_HEADER: Final = frozenset({"apiVersion", "kind", "metadata"})


def is_list(mapping: Object) -> bool:
    """Return whether a mapping is a list of objects.

    For kubectl, that is any mapping with ``items``.  Here, a named custom resource may also have a
    field of that name, unless it contains objects.
    """
    is_generic = mapping.get("kind") == "List"
    if ITEMS not in mapping:
        return is_generic and mapping.keys() <= _HEADER
    name = dig(mapping, "metadata", "name") or dig(mapping, "metadata", "generateName")
    if is_generic or not name:
        return True
    items = mapping[ITEMS]
    return isinstance(items, list) and any(_has_metadata(item) for item in items)


def inherited_by_items(mapping: Object) -> Object:
    """Return the fields that a list's items may omit, as those of a NetworkPolicyList do."""
    kind = mapping.get("kind")
    if not isinstance(kind, str) or kind in ("", "List"):
        return {}
    version = {"apiVersion": mapping["apiVersion"]} if "apiVersion" in mapping else {}
    return {**version, "kind": kind.removesuffix("List")}


def is_complete(item: Any, inherited: Object) -> bool:
    """Return whether an item is an object that needs none of its list's later fields."""
    return _has_metadata(item) and item.keys() | inherited.keys() >= _HEADER


def _has_metadata(item: Any) -> bool:
    return isinstance(item, dict) and "metadata" in item
