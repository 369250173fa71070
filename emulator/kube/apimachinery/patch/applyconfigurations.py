"""Merges what a MutatingAdmissionPolicy wants into an object, as server-side apply merges.

No manager takes ownership of a field.  Atomic values are rejected: a policy that names a part of
one would remove the other parts.

Source: k8s.io/apiserver/pkg/admission/plugin/policy/mutating/patch/smd.go, structured-merge-diff.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import copy_json, copy_without_nulls
from podwire.emulator.kube.apimachinery.patch.fieldset import KEY_DEFAULTS, Walker, is_granular_list
from podwire.emulator.kube.apimachinery.patch.serverside import Merger

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.shapes import FieldShape, Shapes, TypeShape

_NO_KEY: Final = (
    'associative list with keys has an element that omits key field "{}" (and doesn\'t have '
    "default value)"
)
# letter of a scalar: what is expected, and the types that are right
_SCALARS: Final[dict[str, tuple[str, tuple[type, ...]]]] = {
    **dict.fromkeys("stTy", ("string", (str,))),
    **dict.fromkeys("iIn", ("numeric (int or float)", (int, float))),
    "b": ("boolean", (bool,)),
    **dict.fromkeys("oq", ("any scalar", (str, int, float, bool))),
}


class ConfigurationError(Exception):
    """An apply configuration that does not fit its object."""


def merge(obj: Object, configuration: Object, type_name: str, shapes: Shapes) -> Object:
    """A copy of an object with the fields of a configuration; ConfigurationError."""
    wanted: Object = copy_without_nulls(configuration)
    shape = shapes.type(type_name)
    reader = _Reader(shapes)
    if shape is not None:
        reader.check_struct(wanted, shape, "")
    if reader.problems:
        found = reader.problems
        text = found[0] if len(found) == 1 else "\n  ".join(("errors:", *found))
        raise ConfigurationError(f"failed to convert patch object to typed object: {text}")
    reader.find_atomics(wanted, shape, "")
    if reader.atomics:
        raise ConfigurationError(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: "
            f"{', '.join(reader.atomics)}"
        )
    return Merger(Walker(shapes), shapes).struct(copy_json(obj), wanted, shape)


class _Reader:
    """Looks for what does not fit, and for what can only be replaced as a whole."""

    def __init__(self, shapes: Shapes) -> None:
        self._shapes = shapes
        self.problems: list[str] = []
        self.atomics: list[str] = []

    def check_struct(self, value: Object, shape: TypeShape, path: str) -> None:
        for key, each in value.items():
            field = shape.field(key)
            if field is None:
                # Upstream looks no further in this object.
                self.problems.append(f"{path}.{key}: field not declared in schema")
                return
            self._check(each, field.code, field, f"{path}.{key}")

    def _check(self, value: Any, code: str, field: FieldShape | None, path: str) -> None:
        """``field`` is None below the first level of a list or map."""
        if code[0] in "@{":
            if not isinstance(value, dict):
                self.problems.append(f"{path}: expected map, got &{{{_in_go(value)}}}")
            elif code[0] == "{":
                for key, each in value.items():
                    self._check(each, code[1:], None, f"{path}.{key}")
            elif (shape := self._shapes.type(code[1:])) is not None:
                self.check_struct(value, shape, path)
        elif code[0] == "[":
            if not isinstance(value, list):
                self.problems.append(f"{path}: expected list, got &{{{_in_go(value)}}}")
                return
            seen: set[str] = set()
            for i, each in enumerate(value):
                element = self._element(each, i, field, path)
                if element is None:
                    continue
                if element in seen:
                    self.problems.append(f"{path}: duplicate entries for key {element}")
                seen.add(element)
                self._check(each, code[1:], None, path + element)
        elif code in _SCALARS:
            wanted, types = _SCALARS[code]
            if not isinstance(value, types) or (isinstance(value, bool) and bool not in types):
                self.problems.append(f"{path}: expected {wanted}, got {_shown(value, wanted)}")

    def _element(self, item: Any, i: int, field: FieldShape | None, path: str) -> str | None:
        """How an item is named in paths; None if it lacks a key."""
        if field is None or not is_granular_list(field):
            return f"[{i}]"
        if field.list_type == "set":
            return f"[={json.dumps(item)}]"
        keys: list[str] = []
        for key in sorted(field.list_keys):
            value = item.get(key, KEY_DEFAULTS.get(key)) if isinstance(item, dict) else None
            if value is None:
                self.problems.append(f"{path}: element {i}: {_NO_KEY.format(key)}")
                return None
            keys.append(f"{key}={json.dumps(value)}")
        return f"[{','.join(keys)}]"

    def find_atomics(self, value: Object, shape: TypeShape | None, path: str) -> None:
        for key, each in value.items():
            field = shape.field(key) if shape is not None else None
            self._find_atomic(each, field, f"{path}.{key}")

    def _find_atomic(self, value: Any, field: FieldShape | None, path: str) -> None:
        inner = self._shapes.type(field.struct) if field is not None and field.struct else None
        if isinstance(value, dict):
            is_struct = field is not None and field.code[0] == "@"
            if field is not None and (field.atomic or (is_struct and inner and inner.atomic)):
                self.atomics.append(path)
            if is_struct or field is None or field.code == "x":
                self.find_atomics(value, inner, path)
        elif isinstance(value, list):
            if not is_granular_list(field):
                self.atomics.append(path)
            for i, each in enumerate(value):
                if isinstance(each, dict):
                    if inner is not None and inner.atomic:
                        self.atomics.append(f"{path}[{i}]")
                    self.find_atomics(each, inner, f"{path}[{i}]")


def _in_go(value: Any) -> str:
    """``%v``."""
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
