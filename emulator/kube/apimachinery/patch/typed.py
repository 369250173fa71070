"""Compares, merges and prunes objects by their types (structured-merge-diff, typed).

JSON alone does not show what has an owner: ``containers`` is merged by name, but ``args`` is
replaced as a whole.  So each function walks a value together with its ``FieldType``.  Upstream
compares objects after Go has encoded them, so the types also say which empty fields Go omits, and
which it always writes.

No function changes its arguments, and results share values with them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.patch.fieldset import SELF, Fields, opened, put
from podwire.emulator.kube.apimachinery.shapes import zero

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.patch.fieldtypes import FieldType

_ABSENT: Final = object()


def _by_key(items: list[Any], type_: FieldType) -> dict[str, list[Any]]:
    """Group a list's items.  Those that share a key, as variables can, are owned as one."""
    out: dict[str, list[Any]] = {}
    for item in items:
        out.setdefault(type_.key_of(item), []).append(item)
    return out


def applied_fields(value: Any, type_: FieldType) -> Fields:
    """Return the fields below a value that its applier owns.

    Declared members that only hold others are not among them.
    """
    out: Fields = {}
    if type_.has_members and isinstance(value, dict):
        for key, each in value.items():
            inner = type_.member(key)
            below = applied_fields(each, inner)
            is_holder = (inner.has_items and isinstance(each, list)) or (
                inner.has_members and each and isinstance(each, dict)
            )
            if not is_holder or key not in type_.fields:
                below = {SELF: {}, **below}
            put(out, f"f:{key}", below)
    elif type_.has_items and isinstance(value, list):
        for key, same in _by_key(value, type_).items():
            below = applied_fields(same[0], type_.element) if len(same) == 1 else {}
            put(out, key, {SELF: {}, **below})
    return out


def omitted_fields(value: Any, type_: FieldType) -> Fields:
    """Return the fields below a value that Go omits as empty."""
    out: Fields = {}
    if type_.has_members and isinstance(value, dict):
        for key, each in value.items():
            inner = type_.member(key)
            is_omitted = inner.omits_empty and not each
            put(out, f"f:{key}", {SELF: {}} if is_omitted else omitted_fields(each, inner))
    elif type_.has_items and isinstance(value, list):
        for item in value:
            put(out, type_.key_of(item), omitted_fields(item, type_.element))
    return out


def with_holders(fields: Fields, type_: FieldType) -> Fields:
    """Return a set together with the declared members that hold its fields."""
    out = {**fields}
    for key, node in fields.items():
        if node and isinstance(node, dict):
            declared = type_.fields.get(key[2:]) if key.startswith("f:") else None
            below = with_holders(node, declared or type_.element)
            out[key] = {SELF: {}, **below} if declared else below
    return out


def _whole(value: Any, type_: FieldType, *, is_applied: bool = False) -> Fields:
    """Return the node of a value that is added or removed, with all that Go would write of it."""
    out: Fields = {SELF: {}}
    if type_.has_members and isinstance(value, dict):
        fields, element = type_.fields, type_.element
        for key, each in value.items():
            inner = fields.get(key, element)
            if each or is_applied or not inner.omits_empty:
                node = _whole(each, inner, is_applied=is_applied) if inner.is_granular else {}
                out[inner.key or f"f:{key}"] = node
        for key in type_.always_written:
            if key not in value:
                out[fields[key].key] = _whole({}, fields[key])
    elif type_.has_items and isinstance(value, list):
        for item in value:
            key = type_.key_of(item)
            out[key] = {} if key in out else _whole(item, type_.element, is_applied=is_applied)
    return out if len(out) > 1 else {}


def compare(
    old: Any, new: Any, type_: FieldType, *, is_applied: bool = False
) -> tuple[Fields, Fields]:
    """Return the fields of two unequal values that are added or changed, and the removed ones.

    Values count as Go would write them, except a ``new`` one that ``is_applied``.
    """
    container = list if type_.has_items else dict
    before = old if type_.is_granular and isinstance(old, container) else None
    after = new if type_.is_granular and isinstance(new, container) else None
    if type_.has_items:
        changed, removed = _compare_items(before or [], after or [], type_, is_applied)
    else:
        changed, removed = _compare_members(before or {}, after or {}, type_, is_applied)
    # The value itself has changed if it is a scalar, is atomic, or has another type now.
    if not (before or after) or old is not before or new is not after:
        changed[SELF] = {}
    return changed, removed


def _compare_members(
    old: Any,
    new: Any,
    type_: FieldType,
    is_applied: bool,
) -> tuple[Fields, Fields]:
    changed: Fields = {}
    removed: Fields = {}
    fields, element = type_.fields, type_.element
    for name, now in (dict.fromkeys(old, _ABSENT) | new).items():
        was = old.get(name, _ABSENT)
        if was is now or was == now:
            continue
        inner = fields.get(name, element)
        key = inner.key or f"f:{name}"
        if inner.omits_empty:
            was, now = was or _ABSENT, now if is_applied else now or _ABSENT
        elif inner.is_always_written and was is _ABSENT:
            was = zero(inner.code)
        elif inner.is_always_written and now is _ABSENT and not is_applied:
            now = zero(inner.code)
        if was is _ABSENT:
            if now is not _ABSENT:
                changed[key] = (
                    _whole(now, inner, is_applied=is_applied) if inner.is_granular else {}
                )
        elif now is _ABSENT:
            removed[key] = _whole(was, inner)
        elif was != now:
            below = compare(was, now, inner, is_applied=is_applied)
            put(changed, key, below[0])
            put(removed, key, below[1])
    return changed, removed


def _compare_items(
    old: Any,
    new: Any,
    type_: FieldType,
    is_applied: bool,
) -> tuple[Fields, Fields]:
    changed: Fields = {}
    removed: Fields = {}
    before, after = _by_key(old, type_), _by_key(new, type_)
    for key in before | after:
        was, now = before.get(key, []), after.get(key, [])
        if was == now:
            continue
        if len(was) == len(now) == 1:
            below = compare(was[0], now[0], type_.element, is_applied=is_applied)
            put(changed, key, below[0])
            put(removed, key, below[1])
            continue
        if now:
            node = _whole(now[0], type_.element, is_applied=is_applied)
            changed[key] = node if len(now) == 1 else {}
        if was:
            removed[key] = _whole(was[0], type_.element) if len(was) == 1 else {}
    return changed, removed


def merge(live: Any, applied: Any, type_: FieldType) -> Any:
    """Return a value with the fields of a manifest."""
    if type_.has_members and isinstance(live, dict) and isinstance(applied, dict | None) and live:
        merged = {k: merge(live.get(k), v, type_.member(k)) for k, v in (applied or {}).items()}
        return live | merged
    if type_.has_items and isinstance(live, list) and live:
        return _merge_items(live, applied or [], type_)
    return applied


def _merge_items(live: list[Any], applied: list[Any], type_: FieldType) -> list[Any]:
    """Return the manifest's items in its order, with the others near their present neighbors."""
    stored = _by_key(live, type_)
    wanted = {type_.key_of(item): item for item in applied}
    # Both are consumed from their ends.
    pending = [*reversed(wanted)]
    shared = [key for key in pending if key in stored]
    out: list[Any] = []

    def take() -> None:
        key = pending.pop()
        same = stored.get(key, ())
        out.append(merge(same[0] if len(same) == 1 else None, wanted[key], type_.element))

    for item in live:
        key = type_.key_of(item)
        if key not in wanted:
            out.append(item)
        elif shared and key == shared[-1]:
            shared.pop()
            while pending[-1] != key:
                take()
            take()
    while pending:
        take()
    return out


def remove(value: Any, fields: Fields, type_: FieldType) -> Any:
    """Return a value without some fields; a map or a list that loses everything becomes null."""
    if type_.has_members and isinstance(value, dict):
        members: Object = {}
        for key, each in value.items():
            if (node := fields.get(f"f:{key}")) is None:
                members[key] = each
            elif SELF not in opened(node):
                members[key] = remove(each, node, type_.member(key))
        return members or None
    if type_.has_items and isinstance(value, list):
        items = []
        for item in value:
            if (node := fields.get(type_.key_of(item))) is None:
                items.append(item)
            elif SELF not in opened(node):
                items.append(remove(item, node, type_.element))
        return items or None
    return value
