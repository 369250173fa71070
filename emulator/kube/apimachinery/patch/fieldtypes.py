"""How the values of a type are merged and owned, and whether a manifest fits the type.

Source: structured-merge-diff, schema and typed/validate.go.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.patch import fieldset
from podwire.emulator.kube.apimachinery.shapes import FieldShape, Shapes

if TYPE_CHECKING:
    from collections.abc import Iterator

# The type of the kinds of which only the metadata is known.
_UNTYPED: Final = {"f": {"metadata": "@meta.v1.ObjectMeta"}, "o": 1}
# letter of a scalar: what is expected, and the types that are right
_SCALARS: Final[dict[str, tuple[str, tuple[type, ...]]]] = {
    **dict.fromkeys("stTy", ("string", (str,))),
    **dict.fromkeys("iIn", ("numeric (int or float)", (int, float))),
    "b": ("boolean", (bool,)),
    **dict.fromkeys("oq", ("any scalar", (str, int, float, bool))),
}
_SCHEMA_TYPES: Final = {
    "[": "array", "s": "string", "I": "integer", "n": "number", "b": "boolean",
    "o": "integer,string",
}  # fmt: skip


class FieldType:
    """The type of a value at its place in a struct, a map or a list."""

    def __init__(self, shapes: Shapes, field: FieldShape, name: str = "") -> None:
        # A declared member's key in sets of fields, which all stored objects then share.
        self.key = name and f"f:{name}"
        self._shapes, self._field = shapes, field
        self.code = code = field.code
        self._struct = struct = shapes.type(code[1:]) if code[0] == "@" else None
        is_atomic = field.atomic or (struct is not None and struct.atomic)
        # Whether the members of a map or struct, or the items of a list, have their own owners.
        self.has_members = code[0] in "@{x" and not is_atomic
        self.has_items = code[0] == "[" and field.list_type in ("map", "set")
        self.is_granular = self.has_members or self.has_items
        # Whether a member that the struct does not declare is an error.
        self.is_closed = struct is not None and not struct.is_open
        # Go writes some fields even if they are empty, and omits others.
        self.is_always_written = field.is_always_written
        self.omits_empty = field.omits_empty
        self.takes_null = field.takes_null or code == "x"
        self.always_written = struct.always_written if struct is not None else ()

    @functools.cached_property
    def fields(self) -> dict[str, FieldType]:
        """The declared members of a struct."""
        struct = self._struct
        if struct is None:
            return {}
        if not struct.field_types:
            shaped = {name: struct.field(name) for name in struct.codes}
            struct.field_types = {k: FieldType(self._shapes, v, k) for k, v in shaped.items() if v}
        return struct.field_types

    @functools.cached_property
    def element(self) -> FieldType:
        """The type of a list's items, and of the members that are not declared."""
        if self.code[0] == "[":
            return FieldType(self._shapes, FieldShape(self.code[1:]))
        if self.code[0] == "{":
            inner = self._field._replace(code=self.code[1:], atomic=False)
            return FieldType(
                self._shapes, inner._replace(is_always_written=False, omits_empty=False)
            )
        return _ANY

    @functools.cached_property
    def keys(self) -> dict[str, Any]:
        """The members that identify an item, with their defaults; empty for a set."""
        item = self._shapes.type(self._field.struct)
        defaults = item.key_defaults if item is not None else {}
        return {key: defaults.get(key) for key in sorted(self._field.list_keys)}

    def member(self, name: str) -> FieldType:
        """Return the type of a member."""
        return self.fields.get(name) or self.element

    def key_of(self, item: Any) -> str:
        """Return the key of a list's item in a set of fields."""
        if not self.keys or not isinstance(item, dict):
            return "v:" + dump_json(item).decode()
        if len(self.keys) == 1:
            [name] = self.keys
            if type(value := item.get(name)) is str and value.isalnum():  # needs no escapes
                return f'k:{{"{name}":"{value}"}}'
        found = {k: item.get(k, d) for k, d in self.keys.items() if k in item or d is not None}
        return "k:" + dump_json(found).decode()


_ANY: Final = FieldType(Shapes({}), FieldShape("x"))


def type_of(name: str, shapes: Shapes) -> FieldType:
    """Return the type of whole objects."""
    if shapes.type(name) is None:
        name = "untyped"
        shapes.define(name, _UNTYPED)
    return FieldType(shapes, FieldShape(f"@{name}"))


def misfit(value: Any, type_: FieldType) -> str:
    """Return what is wrong with the types and the keys of a manifest, or ""."""
    found = [*_misfits(value, type_)]
    return "\n  ".join(("errors:", *found)) if len(found) > 1 else "".join(found)


def refused_nulls(value: Any, type_: FieldType, path: str) -> Iterator[fe.FieldError]:
    """Yield an error for each member of a custom resource that its schema requires a value for."""
    if isinstance(value, list):
        for at, item in enumerate(value):
            yield from refused_nulls(item, type_.element, f"{path}[{at}]")
    elif isinstance(value, dict) and type_.code != "@meta.v1.ObjectMeta":
        for key, each in value.items():
            inner, place = type_.member(key), f"{path}.{key}".removeprefix(".")
            if each is None and not inner.takes_null:
                name = _SCHEMA_TYPES.get(inner.code[0], "object")
                yield fe.invalid(place, "null", f'{place} in body must be of type {name}: "null"')
            yield from refused_nulls(each, inner, place)


def _misfits(value: Any, type_: FieldType) -> Iterator[str]:
    """Yield each problem after its path below the value, so that only problems cost a path."""
    code = type_.code
    if value is None or code == "x":
        return
    if code[0] == "[":
        if isinstance(value, list):
            yield from _misfit_items(value, type_)
        else:
            yield f": expected list, got &{{{_in_go(value)}}}"
    elif code in _SCALARS:
        wanted, types = _SCALARS[code]
        if type(value) not in types:
            yield f": expected {wanted}, got {_shown(value, wanted)}"
    elif not isinstance(value, dict):
        yield f": expected map, got &{{{_in_go(value)}}}"
    else:
        for key, each in value.items():
            if type_.is_closed and key not in type_.fields:
                yield f".{key}: field not declared in schema"
                return
            for problem in _misfits(each, type_.member(key)):
                yield f".{key}{problem}"


def _misfit_items(items: list[Any], type_: FieldType) -> Iterator[str]:
    seen: set[str] = set()
    for at, item in enumerate(items):
        key = ""
        if type_.has_items:
            if why := _why_without_key(item, type_):
                yield f": element {at}: associative list {why}"
                return
            if (key := type_.key_of(item)) in seen:
                yield f": duplicate entries for key {fieldset.text((key,))}"
            seen.add(key)
        for problem in _misfits(item, type_.element):
            yield (fieldset.text((key,)) if key else f"[{at}]") + problem


def _why_without_key(item: Any, type_: FieldType) -> str:
    if not type_.keys:
        return "without keys has an element that's an explicit null" if item is None else ""
    if not isinstance(item, dict):
        return "with keys may not have non-map elements"
    if type_.key_of(item) != "k:{}":
        return ""
    names = " ".join(map(quote, type_.keys))
    return (
        f"with keys has an element that omits all key fields [{names}] "
        "(and doesn't have default values for any key fields)"
    )


def _in_go(value: Any) -> str:
    """Format a value as Go's ``%v`` does."""
    if isinstance(value, dict):
        return f"map[{' '.join(f'{key}:{_in_go(each)}' for key, each in sorted(value.items()))}]"
    if isinstance(value, list):
        return f"[{' '.join(map(_in_go, value))}]"
    return str(value).lower() if isinstance(value, bool) else str(value)


def _shown(value: Any, wanted: str) -> str:
    """A value of the wrong type, as upstream shows it for each type that was wanted."""
    if wanted.startswith("numeric"):
        kinds = {str: "string", bool: "bool", dict: "map[string]interface {}"}
        return kinds.get(type(value), "[]interface {}")
    if wanted == "string":
        return f"&value.valueUnstructured{{Value:{_in_go(value)}}}"
    return f"&{{{_in_go(value)}}}"
