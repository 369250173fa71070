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
    root = _struct(schema, ROOT, types)
    root["f"] |= {"apiVersion": "s", "kind": "s", "metadata": "@meta.v1.ObjectMeta"}
    return known.extended(types)


def _struct(schema: Object, name: str, types: dict[str, dict[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {"f": {}, "l": {}, "m": []}
    for field, inner in (schema.get("properties") or {}).items():
        found["f"][field] = _code(inner, f"{name}.{field}", types)
        if inner.get("x-kubernetes-list-type"):
            keys = items(inner, "x-kubernetes-list-map-keys")
            found["l"][field] = [inner["x-kubernetes-list-type"], keys]
        if inner.get("x-kubernetes-map-type") == "atomic":
            found["m"].append(field)
    types[name] = found
    return found


def _code(schema: Object, name: str, types: dict[str, dict[str, Any]]) -> str:
    if schema.get("x-kubernetes-int-or-string"):
        return "o"
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        return "x"
    match schema.get("type"):
        case "array":
            return "[" + _code(schema.get("items") or {}, f"{name}[]", types)
        case "object" if isinstance(schema.get("additionalProperties"), dict):
            return "{" + _code(schema["additionalProperties"], f"{name}{{}}", types)
        case "object" if schema.get("properties"):
            _struct(schema, name, types)
            return f"@{name}"
    return _SCALARS.get(str(schema.get("type")), "x")
