"""Whether the schema of a definition is structural.

Source: k8s.io/apiextensions-apiserver/pkg/apiserver/schema/validation.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.go.regexp import syntax_error
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.objects import dump_json, items
from podwire.emulator.kube.apimachinery.schema.rules import has_rules
from podwire.emulator.kube.apimachinery.schema.structural import unknown_fields, validate

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_PRESERVE: Final = "x-kubernetes-preserve-unknown-fields"
_EMBEDDED: Final = "x-kubernetes-embedded-resource"
_INT_OR_STRING: Final = "x-kubernetes-int-or-string"
_TYPES: Final = ("array", "boolean", "integer", "number", "object", "string")
_LOGIC: Final = ("allOf", "anyOf", "oneOf")
# What only the structure may have, not the logic around it.
_STRUCTURE: Final = (
    ("type", "must be empty to be structural"),
    ("additionalProperties", "must be undefined to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    (_PRESERVE, "must be false to be structural"),
    (_EMBEDDED, "must be false to be structural"),
    (_INT_OR_STRING, "must be false to be structural"),
    ("x-kubernetes-list-map-keys", "must be empty to be structural"),
    ("x-kubernetes-list-type", "must be undefined to be structural"),
    ("x-kubernetes-map-type", "must be undefined to be structural"),
    ("x-kubernetes-validations", "must be empty to be structural"),
)


def check_schema(schema: Object, path: str) -> list[FieldError]:
    """What is wrong with the schema of a version: its structure, or else its rules."""
    out = check_structure(schema, path) or _check_defaults(schema, path)
    if out or not has_rules(schema):
        return out
    # Few clusters need the language.
    from podwire.emulator.kube.apimachinery.cel.schemas import problems

    return problems(schema, path)


def _check_defaults(schema: Any, path: str, *, whole: bool = True) -> list[FieldError]:
    """Whether the schema takes its own defaults; those under metadata are another matter."""
    if not isinstance(schema, dict):
        return []
    out, value = [], schema.get("default")
    if value is not None:
        if unknown_fields(value, schema, whole=False):
            shown = fe.Text(dump_json(value).decode())
            out.append(fe.invalid(f"{path}.default", shown, "must not have unknown fields"))
        out += validate(value, schema, f"{path}.default")
    for name, each in (schema.get("properties") or {}).items():
        if not (whole and name == "metadata"):
            out += _check_defaults(each, f"{path}.properties[{name}]", whole=False)
    return out + _check_defaults(schema.get("items"), f"{path}.items", whole=False)


def check_structure(schema: Any, path: str, place: str = "root") -> list[FieldError]:
    """What keeps a schema from being structural; ``place`` is root, field or item."""
    if not isinstance(schema, dict):
        return []
    out = _check_type(schema, path, place)
    if schema.get("$ref"):
        out.append(fe.forbidden(f"{path}.$ref", "$ref is not supported"))
    if isinstance(pattern := schema.get("pattern"), str) and (error := syntax_error(pattern)):
        text = f"must be a valid regular expression, but isn't: {error}"
        out.append(fe.invalid(f"{path}.pattern", pattern, text))
    if schema.get("uniqueItems"):
        text = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        out.append(fe.forbidden(f"{path}.uniqueItems", text))
    others = schema.get("additionalProperties")
    if others is not None and schema.get("properties"):
        text = "additionalProperties and properties are mutual exclusive"
        out.append(fe.forbidden(f"{path}.additionalProperties", text))
    elif others is not None and place == "root":
        out.append(fe.forbidden(f"{path}.additionalProperties", "must not be used at the root"))
    if schema.get("type") == "array" and not schema.get("items"):
        out.append(fe.required(f"{path}.items", "must be specified"))
    out += _check_list_type(schema, path)
    for name, each in (schema.get("properties") or {}).items():
        if not (place == "root" and name == "metadata"):
            out += check_structure(each, f"{path}.properties[{name}]", "field")
    out += check_structure(others, f"{path}.additionalProperties", "field")
    out += check_structure(schema.get("items"), f"{path}.items", "item")
    is_int_or_string = bool(schema.get(_INT_OR_STRING))
    for where, each in _logic(schema, path):
        # ``anyOf: [{type: integer}, {type: string}]`` is a habit that is allowed.
        skips = is_int_or_string and where.startswith((f"{path}.anyOf", f"{path}.allOf[0]"))
        out += _check_logic(each, where, allows_type=skips)
    return out


def _check_type(schema: Object, path: str, place: str) -> list[FieldError]:
    kind, where = schema.get("type"), f"{path}.type"
    if schema.get(_EMBEDDED) and kind != "object":
        text = "must be object if x-kubernetes-embedded-resource is true"
        return [fe.invalid(where, kind, text) if kind else fe.required(where, text)]
    if place == "root" and kind and kind != "object":
        return [fe.invalid(where, kind, "must be object at the root")]
    if kind:
        return [] if kind in _TYPES else [fe.not_supported(where, kind, _TYPES)]
    if schema.get(_INT_OR_STRING) or schema.get(_PRESERVE):
        return []
    text = {
        "root": "must not be empty at the root",
        "item": "must not be empty for specified array items",
        "field": "must not be empty for specified object fields",
    }[place]
    return [fe.required(where, text)]


def _check_list_type(schema: Object, path: str) -> list[FieldError]:
    kind, keys = schema.get("x-kubernetes-list-type"), items(schema, "x-kubernetes-list-map-keys")
    where = f"{path}.x-kubernetes-list-type"
    if kind is not None and kind not in ("atomic", "set", "map"):
        return [fe.not_supported(where, kind, ("atomic", "set", "map"))]
    if keys and kind != "map":
        text = "must be map if x-kubernetes-list-map-keys is non-empty"
        return [fe.invalid(where, kind, text) if kind else fe.required(where, text)]
    if kind != "map":
        return []
    if not keys:
        text = "must not be empty if x-kubernetes-list-type is map"
        return [fe.required(f"{path}.x-kubernetes-list-map-keys", text)]
    return _check_map_keys(schema.get("items") or {}, keys, f"{path}.items")


def _check_map_keys(item: Object, keys: list[Any], path: str) -> list[FieldError]:
    """Every item has its key fields."""
    known, out = item.get("properties") or {}, []
    for key in keys:
        if key not in known:
            text = "entries must all be names of item properties"
            where = f"{path.removesuffix('.items')}.x-kubernetes-list-map-keys"
            out.append(fe.invalid(where, fe.Text(string_list(keys)), text))
        elif key not in (item.get("required") or []) and known[key].get("default") is None:
            text = (
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a "
                "required property"
            )
            out.append(fe.required(f"{path}.properties[{key}].default", text))
    return out


def _logic(schema: Object, path: str) -> list[tuple[str, Object]]:
    found = [
        (f"{path}.{key}[{i}]", each) for key in _LOGIC for i, each in enumerate(items(schema, key))
    ]
    if isinstance(schema.get("not"), dict):
        found.append((f"{path}.not", schema["not"]))
    return found


def _check_logic(schema: Object, path: str, *, allows_type: bool = False) -> list[FieldError]:
    out = [
        fe.forbidden(f"{path}.{key}", text)
        for key, text in _STRUCTURE
        if schema.get(key) and not (allows_type and key == "type")
    ]
    for name, each in (schema.get("properties") or {}).items():
        out += _check_logic(each, f"{path}.properties[{name}]")
    if isinstance(schema.get("items"), dict):
        out += _check_logic(schema["items"], f"{path}.items")
    for where, each in _logic(schema, path):
        out += _check_logic(each, where, allows_type=allows_type)
    return out
