"""Reading and writing plain API objects (dicts decoded from JSON)."""

from __future__ import annotations

import copy
import json
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import fast_json

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Mapping

Object = dict[str, Any]
# Most values are scalars: a look at their type costs less than a call.
_SCALARS: Final = frozenset((str, int, float, bool, type(None)))
# The fields that are maps and not structs, in the kinds that use ``omit_empty``.
_MAPS: Final = ("matchLabels", "selector")
# Decoded JSON has no cycles: a search for them is a fifth of the work.
_encode: Final = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, check_circular=False
).encode
# Halves of characters of UTF-16, which a text in UTF-8 cannot have.
_SURROGATES: Final = re.compile("[\ud800-\udfff]")


def copy_json(value: Any) -> Any:
    """A deep copy of JSON data: dicts and lists are copied, scalars are shared."""
    if isinstance(value, dict):
        return {k: v if type(v) in _SCALARS else copy_json(v) for k, v in value.items()}
    if isinstance(value, list):
        return [v if type(v) in _SCALARS else copy_json(v) for v in value]
    return value if type(value) in _SCALARS else copy.deepcopy(value)


def apart(value: Any, other: Any) -> Any:
    """Return ``value`` with a copy of each part that it shares with ``other``.

    Lists are shared as a whole or not at all, as patches leave them.
    """
    if type(value) in _SCALARS:
        return value
    if value is other:
        return copy_json(value)
    if isinstance(value, dict) and isinstance(other, dict):
        return {k: v if type(v) in _SCALARS else apart(v, other.get(k)) for k, v in value.items()}
    return value


def copy_without_nulls(value: Any) -> Any:
    """The same as ``drop_nulls(copy_json(value))``."""
    if isinstance(value, dict):
        return {
            k: v if type(v) in _SCALARS else copy_without_nulls(v)
            for k, v in value.items()
            if v is not None or k == "lastProbeTime"
        }
    if isinstance(value, list):
        return [v if type(v) in _SCALARS else copy_without_nulls(v) for v in value]
    return value if type(value) in _SCALARS else copy.deepcopy(value)


def dump_json(value: Any) -> bytes:
    """Compact JSON as Go's encoder writes it (no blanks, UTF-8), without the final newline."""
    try:
        return fast_json.dumps(value)
    except TypeError:  # a large integer, half a character, deep nesting, a key that is no text
        return _SURROGATES.sub("\ufffd", _encode(value)).encode()


def parse_json(data: bytes, otherwise: Callable[[bytes], Any] = json.loads) -> Any:
    """A JSON text; ValueError or RecursionError if it is none.

    Integers of more than 64 bits become floats, as in Go.  ``otherwise`` reads or rejects what a
    strict decoder does not take.
    """
    try:
        return fast_json.loads(data)
    except ValueError:
        return otherwise(data)


def dig(obj: Any, *path: str) -> Any:
    """The value at a path of keys, None where anything on the way is missing or not a dict."""
    for key in path:
        if not isinstance(obj, dict):
            return None
        obj = obj.get(key)
    return obj


def sub(obj: Object, key: str) -> Object:
    """The dict at ``key``, made if it is missing or null."""
    value = obj.get(key)
    if not isinstance(value, dict):
        value = obj[key] = {}
    return value


def items(obj: Any, *path: str) -> list[Any]:
    """The list at a path, empty where it is missing or not a list."""
    value = dig(obj, *path)
    return value if isinstance(value, list) else []


def name_of(obj: Mapping[str, Any]) -> str:
    """Return ``metadata.name``, or "" if there is none."""
    try:
        return str(obj["metadata"].get("name") or "")
    except KeyError, AttributeError, TypeError:
        return ""


def namespace_of(obj: Mapping[str, Any]) -> str:
    """Return ``metadata.namespace``, or "" if there is none."""
    try:
        return str(obj["metadata"].get("namespace") or "")
    except KeyError, AttributeError, TypeError:
        return ""


def condition_of(obj: Mapping[str, Any], type_: str) -> Mapping[str, Any] | None:
    """Return the status condition of a type, or None."""
    for condition in (obj.get("status") or {}).get("conditions") or ():
        if condition.get("type") == type_:
            found: Mapping[str, Any] = condition
            return found
    return None


def is_true(obj: Mapping[str, Any], condition: str) -> bool:
    """Whether the object's status has this condition with the value True."""
    return any(
        c.get("type") == condition and c.get("status") == "True"
        for c in items(obj, "status", "conditions")
    )


def set_default(obj: Object, key: str, value: Any) -> None:
    """Set a field that is missing or null, as Go's defaulting of nil pointers does."""
    if obj.get(key) is None:
        obj[key] = value


def drop_nulls(obj: Any) -> Any:
    """Remove null members of dicts, at every depth, in place; the same as a Go round trip.

    A condition's ``lastProbeTime`` stays: Go never leaves a struct of that kind out.
    """
    if isinstance(obj, dict):
        nulls = []
        for key, value in obj.items():
            if type(value) not in _SCALARS:
                drop_nulls(value)
            elif value is None and key != "lastProbeTime":
                nulls.append(key)
        for key in nulls:
            del obj[key]
    elif isinstance(obj, list):
        for value in obj:
            if type(value) not in _SCALARS:
                drop_nulls(value)
    return obj


def omit_empty(obj: Object, keep: Container[str] = ()) -> None:
    """Remove what Go's ``omitempty`` leaves out, at every depth, in place.

    That is empty lists, maps and strings, zeros and false.  ``keep`` names the fields that are
    pointers or always written.  Empty structs stay, and so do the values of maps.  Of
    ``metadata`` only lists and maps are removed.
    """
    for key, value in list(obj.items()):
        if key == "metadata":
            omit_empty_metadata(obj)
        elif isinstance(value, dict) and key not in _MAPS:
            omit_empty(value, keep)
        elif not value:
            if key not in keep:
                del obj[key]
        elif isinstance(value, list):
            for item in value:
                if isinstance(item, dict):
                    omit_empty(item, keep)


def omit_empty_metadata(obj: Object) -> None:
    """Remove the empty lists and maps of ``metadata``, in place."""
    meta = obj.get("metadata") or {}
    for key in ("annotations", "finalizers", "labels", "ownerReferences"):
        if key in meta and not meta[key]:
            del meta[key]


def add_finalizer(obj: Object, name: str) -> None:
    """Add a finalizer, which delays the object's deletion until it is removed."""
    finalizers = obj["metadata"].setdefault("finalizers", [])
    if name not in finalizers:
        finalizers.append(name)
