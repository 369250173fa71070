"""Strategic merge patch (apimachinery/pkg/util/strategicpatch/patch.go).

Lists with the strategy ``merge`` merge item by item; other lists are replaced.  Directives:
``$patch: replace|delete``, ``$deleteFromPrimitiveList/F``, ``$setElementOrder/F``, ``$retainKeys``.
They work only where the target has something to merge with.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.apimachinery.shapes import FieldShape

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.shapes import Shapes, TypeShape

DIRECTIVE: Final = "$patch"
DELETE_FROM: Final = "$deleteFromPrimitiveList/"
SET_ORDER: Final = "$setElementOrder/"
RETAIN_KEYS: Final = "$retainKeys"
_UNKNOWN: Final = FieldShape("x")


class PatchError(UsageError):
    """A patch that cannot be applied; an API server answers 400 with this text."""


def apply(target: Any, patch: Any, type_name: str, shapes: Shapes) -> Object:
    """The patched object, which shares parts with both arguments; neither is changed.

    Raises PatchError.
    """
    if not isinstance(patch, dict):
        raise PatchError("a strategic merge patch must be a JSON object")
    base = target if isinstance(target, dict) else {}
    return _merge(base, patch, shapes.type(type_name), shapes)


def _merge(target: Object, patch: Object, shape: TypeShape | None, shapes: Shapes) -> Object:
    """Return a map after its patch: a null removes a member, and maps and lists are merged."""
    if DIRECTIVE in patch:
        if patch[DIRECTIVE] not in ("replace", "delete"):
            raise PatchError(f"unknown patch type: {patch[DIRECTIVE]} in map")
        is_replaced = patch[DIRECTIVE] == "replace"
        return {key: value for key, value in patch.items() if is_replaced and key != DIRECTIVE}
    out = _retained(target, patch) if RETAIN_KEYS in patch else {**target}
    for key, value in patch.items():
        name = key.removeprefix(SET_ORDER)
        # A list with an order is merged at its ``$setElementOrder``, and deletions come last.
        if key == RETAIN_KEYS or key.startswith(DELETE_FROM) or SET_ORDER + key in patch:
            continue
        field = (shape.field(name) if shape is not None else None) or _UNKNOWN
        current = field.as_written(out.get(name))
        if name != key:
            if (items := _with_order(current, patch, name, field, shapes)) is not None:
                out[name] = items
        elif isinstance(value, dict) and isinstance(current, dict):
            inner = shapes.type(field.code[1:]) if field.code[0] == "@" else None
            is_replaced = "replace" in field.strategies
            out[key] = value if is_replaced else _merge(current, value, inner, shapes)
        elif isinstance(value, list) and isinstance(current, list) and current:
            out[key], _ = _merge_list(current, value, field, shapes)
        elif value is None or _is_directive(value):
            out.pop(key, None)
        else:
            out[key] = _plain(value)
    for key, value in patch.items():
        if (name := key.removeprefix(DELETE_FROM)) != key:
            if value is None:
                out.pop(name, None)
            elif isinstance(value, list) and isinstance(out.get(name), list):
                gone = _places(value)
                out[name] = [copy_json(v) for v in out[name] if _identity(v) not in gone]
    return out


def _retained(target: Object, patch: Object) -> Object:
    """The target's members that ``$retainKeys`` names; it must name all that the patch sets."""
    is_list = isinstance(patch[RETAIN_KEYS], list)
    kept = _places(patch[RETAIN_KEYS]) if is_list else {}
    directives = (RETAIN_KEYS, DELETE_FROM, SET_ORDER)
    names = (k for k, v in patch.items() if v is not None and not k.startswith(directives))
    if not is_list or any(name not in kept for name in names):
        raise PatchError("invalid patch format of retainKeys")
    return {key: value for key, value in target.items() if key in kept}


def _with_order(
    current: Any, patch: Object, name: str, field: FieldShape, shapes: Shapes
) -> list[Any] | None:
    """A list after its part of the patch and its ``$setElementOrder``; None if there is none."""
    order, items, key = patch[SET_ORDER + name], patch.get(name, []), field.merge_key
    if not all(isinstance(each, list) for each in (order, items, current or [])):
        raise PatchError("invalid patch format of setElementOrder list")
    remaining = (_identity(each, key) for each in order)
    named = (_identity(each, key) for each in items if not _is_directive(each))
    # ``in`` consumes the iterator, so this checks that the items are a subsequence of the order.
    is_in_order = all(each in remaining for each in named)
    kept = [each for each in items if not _is_directive(each) or each[DIRECTIVE] != "delete"]
    if kept and _is_directive(kept[-1]):  # upstream also wants a place for it
        is_in_order = is_in_order and bool([*remaining])
    if order and not is_in_order:
        raise PatchError(f"The order in patch list {name} doesn't match its $setElementOrder list")
    if not current and not items:
        if name in patch:
            raise PatchError("no elements in any of the given slices")
        return None
    live: list[Any]
    if not current:
        merged, live = _plain(items), []
    elif name in patch:
        merged, live = _merge_list(current, items, field, shapes)
    else:
        merged, live = copy_json(current), current
    if not key and any(isinstance(each, dict) for each in merged):
        raise PatchError(f"cannot order {name}, which has no merge key")
    return _ordered(merged, live, order, key)


def _merge_list(
    current: list[Any], patch: list[Any], field: FieldShape, shapes: Shapes
) -> tuple[list[Any], list[Any]]:
    """The merged list, and what ``$setElementOrder`` then takes for the stored one."""
    key = field.merge_key
    if "merge" not in field.strategies:
        return patch, current
    if any(
        type(each) is not type(current[0]) for each in patch if not (key and isinstance(each, dict))
    ):
        raise PatchError("list element types are not identical")
    if not key:
        merged = [*{_identity(each): each for each in current + patch}.values()]
        return _ordered(merged, current, patch, ""), current
    items = [each for each in patch if not _is_directive(each)]
    directives = [each for each in patch if _is_directive(each)]
    for each in directives:
        if each[DIRECTIVE] not in ("replace", "delete"):
            raise PatchError(f"unknown patch type: {each[DIRECTIVE]} in map")
    deleted = _places([each for each in directives if each[DIRECTIVE] == "delete"], key)
    if any(each[DIRECTIVE] == "replace" for each in directives):
        return _ordered(items, items, [], key), current
    live = [each for each in current if _identity(each, key) not in deleted]
    merged, places = copy_json(live), _places(live, key)
    for item in items:
        place = places.setdefault(_identity(item, key), len(merged))
        if place == len(merged):
            merged.append(item)
        else:
            merged[place] = _merge(merged[place], item, shapes.type(field.struct), shapes)
    # Upstream merges in place, so new items seem to have been stored where others were deleted.
    return _ordered(merged, live, items, key), merged[: len(current)]


def _ordered(merged: list[Any], live: list[Any], order: list[Any], key: str) -> list[Any]:
    """Sort the items that ``order`` names by it, and interleave the others as they are in ``live``.

    An item that is not in ``live`` goes before all others that are still to be placed.
    """
    wanted, stored = _places(order, key), _places(live, key)
    keyed = [(_identity(each, key), each) for each in merged]
    named = sorted((p for p in keyed if p[0] in wanted), key=lambda p: wanted[p[0]])
    others = sorted((p for p in keyed if p[0] not in wanted), key=lambda p: stored.get(p[0], -1))
    out: list[Any] = []
    at = 0
    for name, item in named:
        while at < len(others) and 0 <= stored.get(others[at][0], -1) < stored.get(name, -1):
            out.append(others[at][1])
            at += 1
        out.append(item)
    return out + [item for _, item in others[at:]]


def _is_directive(value: Any) -> bool:
    return isinstance(value, dict) and DIRECTIVE in value


def _identity(item: Any, key: str = "") -> Any:
    """What identifies an item of a list, for use in dicts."""
    if key:
        if not isinstance(item, dict) or key not in item:
            raise PatchError(f"map: {json.dumps(item)} does not contain declared merge key: {key}")
        item = item[key]
    return json.dumps(item, sort_keys=True).encode() if isinstance(item, dict | list) else item


def _places(items: list[Any], key: str = "") -> dict[Any, int]:
    """Each item's first place."""
    places: dict[Any, int] = {}
    for place, item in enumerate(items):
        places.setdefault(_identity(item, key), place)
    return places


def _plain(value: Any) -> Any:
    """A new value without its nulls, and without the parts that have a ``$patch``."""
    if isinstance(value, dict):
        return {k: _plain(v) for k, v in value.items() if v is not None and not _is_directive(v)}
    if isinstance(value, list):
        return [_plain(each) for each in value if not _is_directive(each)]
    return value
