"""The types of a custom resource, derived from its schema, in the form that built-in kinds have."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.shapes import Shapes

# The type of the whole object.
ROOT: Final = "custom"
_SCALARS: Final = {"string": "s", "integer": "I", "number": "n", "boolean": "b"}


def schema_shapes(schema: Object, known: Shapes) -> Shapes:
    """The types of a schema, ``ROOT`` among them, plus the built-in ones."""
    types: dict[str, dict[str, Any]] = {}
    _struct({**schema, "x-kubernetes-embedded-resource": True}, ROOT, types)
    return known.extended(types)


def _struct(schema: Object, name: str, types: dict[str, dict[str, Any]]) -> None:
    found: dict[str, Any] = {"f": {}, "l": {}, "m": [], "d": {}, "n": []}
    for field, inner in (schema.get("properties") or {}).items():
        found["f"][field] = _code(inner, f"{name}.{field}", types)
        values = inner.get("additionalProperties")
        listed = values if isinstance(values, dict) else inner
        if listed.get("x-kubernetes-list-type"):
            keys = items(listed, "x-kubernetes-list-map-keys")
            found["l"][field] = [listed["x-kubernetes-list-type"], keys]
        if inner.get("x-kubernetes-map-type") == "atomic":
            found["m"].append(field)
        if "default" in inner:
            found["d"][field] = inner["default"]
        if any(each.get("nullable") or "default" in each for each in (inner, listed)):
            found["n"].append(field)
    is_open = any(map(schema.get, ("x-kubernetes-preserve-unknown-fields", "additionalProperties")))
    found["o"] = is_open or not found["f"]
    found["a"] = name != ROOT and schema.get("x-kubernetes-map-type") == "atomic"
    if schema.get("x-kubernetes-embedded-resource"):
        found["f"] |= {"apiVersion": "s", "kind": "s", "metadata": "@meta.v1.ObjectMeta"}
    types[name] = found


def _code(schema: Object, name: str, types: dict[str, dict[str, Any]]) -> str:
    if schema.get("x-kubernetes-int-or-string"):
        return "o"
    match schema.get("type"):
        case "array":
            return "[" + _code(schema.get("items") or {}, f"{name}[]", types)
        case "object" if isinstance(schema.get("additionalProperties"), dict):
            return "{" + _code(schema["additionalProperties"], f"{name}{{}}", types)
        case "object":
            _struct(schema, name, types)
            return f"@{name}"
    return _SCALARS.get(str(schema.get("type")), "x")
