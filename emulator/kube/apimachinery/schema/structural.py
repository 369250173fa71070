"""Structural schemas of custom resources: pruning, defaults and validation (pure).

Sources: k8s.io/apiextensions-apiserver pkg/apiserver/schema/{pruning,defaulting}, pkg/apiserver/
validation; k8s.io/kube-openapi pkg/validation/validate.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.go.regexp import Budget, RegexpError, TooCostlyError, compile_regexp
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.objects import copy_json, dump_json, items
from podwire.emulator.kube.apimachinery.schema.formats import FORMATS
from podwire.emulator.kube.apimachinery.status import too_large

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

Path = tuple[str | int, ...]

_PRESERVE: Final = "x-kubernetes-preserve-unknown-fields"
_EMBEDDED: Final = "x-kubernetes-embedded-resource"
# JSON that defaults may add to an object, where each item of a list gets them: a request's limit.
MAX_DEFAULT_BYTES: Final = 3 * 1024 * 1024
# What every object has, whatever its schema defines; the metadata has a separate type.
_ENVELOPE: Final = ("apiVersion", "kind", "metadata")
# The values of a schema with no other fields than these need no other check than of their type.
_NO_RULES: Final = frozenset(("type", "description", "default", "example", "title"))
_EXACT: Final[dict[str, type]] = {"string": str, "boolean": bool, "integer": int}
REWRITE_PATTERN: Final = "rewrite it in RE2 syntax in the CustomResourceDefinition"
_LOGIC: Final = frozenset(("allOf", "anyOf", "oneOf", "not"))
_TYPES: Final[dict[type, str]] = {
    str: "string", bool: "boolean", int: "integer", float: "number", dict: "object",
    list: "array", type(None): "null",
}  # fmt: skip


def unknown_fields(value: Any, schema: Object, *, whole: bool = True) -> list[Path]:
    """Where an object has fields that its schema does not know; ``whole`` for one with a kind."""
    found: list[Path] = []
    if isinstance(value, list):
        each = schema.get("items") or {}
        for i, item in enumerate(value):
            if isinstance(item, dict | list):
                found += [(i, *path) for path in unknown_fields(item, each, whole=False)]
    if not isinstance(value, dict):
        return found
    whole = whole or bool(schema.get(_EMBEDDED))
    others = schema.get("additionalProperties")
    for key, item in value.items():
        if whole and key in _ENVELOPE:
            continue
        known = (schema.get("properties") or {}).get(key)
        if known is None and others:
            known = {_PRESERVE: True} if others is True else others
        if known is not None:
            found += [(key, *path) for path in unknown_fields(item, known, whole=False)]
        elif not schema.get(_PRESERVE):
            found.append((key,))
    return found


def prune(obj: Object, schema: Object, old: Object | None = None) -> None:
    """Remove the fields that the schema does not know, in place.

    Those that ``old`` has were stored by a release that did not prune, and stay.
    """
    kept = unknown_fields(old, schema) if old is not None else []
    for path in unknown_fields(obj, schema):
        if path in kept:
            continue
        *steps, field = path
        holder: Any = obj
        for step in steps:
            holder = holder[step]
        del holder[field]


def fill_in(value: Any, schema: Object) -> None:
    """Set the schema's defaults in place, from the top down; a null that may not be is absent.

    StatusError 413 if they would add more than MAX_DEFAULT_BYTES.
    """
    _fill_in(value, schema, MAX_DEFAULT_BYTES)


def _fill_in(value: Any, schema: Object, remaining: int) -> int:
    """Returns the room that is left."""
    if isinstance(value, list):
        each = schema.get("items") or {}
        for item in value:
            if isinstance(item, dict | list):
                remaining = _fill_in(item, each, remaining)
    if not isinstance(value, dict):
        return remaining
    properties = schema.get("properties") or {}
    others = schema.get("additionalProperties")
    for key, known in properties.items():
        if value.get(key) is not None or (key in value and known.get("nullable")):
            continue
        value.pop(key, None)
        if "default" in known:
            remaining -= len(dump_json({key: known["default"]}))
            if remaining < 0:
                raise too_large(MAX_DEFAULT_BYTES, f" for defaults, such as that of {key}")
            value[key] = copy_json(known["default"])
    for key, item in value.items():
        known = properties.get(key, others)
        if isinstance(known, dict):
            remaining = _fill_in(item, known, remaining)
    return remaining


def validate(value: Any, schema: Object, path: str = "") -> list[FieldError]:
    """What is wrong with a value, in the server's words."""
    budget = _Matching()
    try:
        return _validate(value, schema, path, budget) + budget.unchecked
    except _TooCostlyPatternError as found:
        return [found.error]


class _Matching(Budget):
    """Also collects the values whose pattern is invalid, which ``not`` and ``anyOf`` would hide."""

    def __init__(self) -> None:
        super().__init__()
        self.unchecked: list[FieldError] = []


class _TooCostlyPatternError(Exception):
    """Aborts a validation."""

    def __init__(self, error: FieldError) -> None:
        super().__init__()
        self.error = error


def _validate(value: Any, schema: Object, path: str, budget: _Matching) -> list[FieldError]:
    if value is None and schema.get("nullable"):
        return []
    kind = _TYPES.get(type(value), "")
    wanted = schema.get("type")
    if schema.get("x-kubernetes-int-or-string"):
        if kind not in ("integer", "string"):
            return [_wrong_type(path, "integer,string", kind)]
    elif wanted and kind != wanted and not _is_number(value, wanted):
        return [_wrong_type(path, wanted, kind)]
    out: list[FieldError] = []
    known = schema.get("enum")
    if known is not None and value not in known:
        out.append(fe.not_supported(path, _shown(value), tuple(str(each) for each in known)))
    if isinstance(value, str):
        out += _check_text(value, schema, path, budget)
    elif isinstance(value, dict):
        out += _check_object(value, schema, path, budget)
    elif isinstance(value, list):
        out += _check_list(value, schema, path, budget)
    elif isinstance(value, int | float) and not isinstance(value, bool):
        out += _check_number(value, schema, path)
    return out if _LOGIC.isdisjoint(schema) else out + _check_logic(value, schema, path, budget)


def _is_number(value: Any, wanted: str) -> bool:
    if wanted == "number":
        return type(value) is int
    return wanted == "integer" and type(value) is float and value.is_integer()


def _wrong_type(path: str, wanted: str, found: str) -> FieldError:
    text = f'{path} in body must be of type {wanted}: "{found}"'
    return fe.invalid(path, found, text)


def _shown(value: Any) -> Any:
    if isinstance(value, dict | list):
        return fe.Text(dump_json(value).decode("utf-8", "replace"))
    return value


def _below(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key


def _check_text(value: str, schema: Object, path: str, budget: _Matching) -> list[FieldError]:
    out: list[FieldError] = []
    longest, shortest = schema.get("maxLength"), schema.get("minLength")
    if longest is not None and len(value) > longest:
        out.append(fe.too_long(path, longest))
    if shortest is not None and len(value) < shortest:
        text = f"{path} in body should be at least {shortest} chars long"
        out.append(fe.invalid(path, value, text))
    pattern = schema.get("pattern")
    if pattern and not _matches(pattern, value, path, budget):
        out.append(fe.invalid(path, value, f"{path} in body should match '{pattern}'"))
    check = FORMATS.get(str(schema.get("format")))
    if check is not None and not check(value):
        text = f'{path} in body must be of type {schema["format"]}: "{value}"'
        out.append(fe.invalid(path, value, text))
    return out


def _matches(pattern: str, value: str, path: str, budget: _Matching) -> bool:
    """Match a value.  An invalid pattern, which a release before 0.3.0 stored, is an error."""
    try:
        return compile_regexp(pattern).matches(value, budget)
    except RegexpError as error:
        text = f"{path} in body should match '{pattern}', but pattern is invalid: {error}"
        budget.unchecked.append(fe.invalid(path, value, f"{text}; {REWRITE_PATTERN}"))
        return True
    except TooCostlyError as error:
        text = f"{path} in body cannot be checked by the pattern '{pattern}': {error}"
        raise _TooCostlyPatternError(fe.invalid(path, value, text)) from None


def _check_number(value: float, schema: Object, path: str) -> list[FieldError]:
    out: list[str] = []
    low, high, step = schema.get("minimum"), schema.get("maximum"), schema.get("multipleOf")
    if low is not None and (value < low or (value == low and schema.get("exclusiveMinimum"))):
        out.append(f"greater than {'' if schema.get('exclusiveMinimum') else 'or equal to '}{low}")
    if high is not None and (value > high or (value == high and schema.get("exclusiveMaximum"))):
        out.append(f"less than {'' if schema.get('exclusiveMaximum') else 'or equal to '}{high}")
    if step and abs(value / step - round(value / step)) > 1e-9:
        out.append(f"a multiple of {step}")
    bits = {"int32": 31, "int64": 63}.get(str(schema.get("format")))
    found = [fe.invalid(path, value, f"{path} in body should be {text}") for text in out]
    if bits is not None and not -(1 << bits) <= value < 1 << bits:
        text = f'{path} in body must be of type {schema["format"]}: "{value}"'
        found.append(fe.invalid(path, value, text))
    return found


def _check_size(size: int, schema: Object, path: str, what: str) -> list[FieldError]:
    out: list[FieldError] = []
    most, least = schema.get(f"max{what}"), schema.get(f"min{what}")
    if most is not None and size > most:
        out.append(fe.too_many(path, size, most))
    if least is not None and size < least:
        text = f"{path} in body should have at least {least} {what.lower()}"
        out.append(fe.invalid(path, size, text))
    return out


def _check_object(value: Object, schema: Object, path: str, budget: _Matching) -> list[FieldError]:
    out = _check_size(len(value), schema, path, "Properties")
    out += [fe.required(_below(path, k)) for k in items(schema, "required") if k not in value]
    properties = schema.get("properties") or {}
    others = schema.get("additionalProperties")
    known: Any
    for key, item in value.items():
        if not path and key in _ENVELOPE:
            # The metadata is checked for all kinds alike; a schema may only restrict the name.
            known = {"properties": (properties.get(key) or {}).get("properties") or {}}
            out += _validate(item, known, key, budget) if key == "metadata" else []
            continue
        known = properties.get(key, others)
        if isinstance(known, dict):
            out += _validate(item, known, _below(path, key), budget)
    return out


def _check_list(value: list[Any], schema: Object, path: str, budget: _Matching) -> list[FieldError]:
    out = _check_size(len(value), schema, path, "Items")
    inner = schema.get("items") or {}
    exact = _EXACT.get(inner.get("type", "")) if inner.keys() <= _NO_RULES else None
    for i, item in enumerate(value):
        if type(item) is not exact:
            out += _validate(item, inner, f"{path}[{i}]", budget)
    kind = schema.get("x-kubernetes-list-type")
    keys = items(schema, "x-kubernetes-list-map-keys")
    if kind not in ("set", "map"):
        return out
    seen: set[bytes] = set()
    for i, item in enumerate(value):
        named: Any = item
        if kind == "map" and isinstance(item, dict):
            named = {key: item[key] for key in keys if key in item}
        text = dump_json(named)
        if text in seen:
            out.append(fe.duplicate(f"{path}[{i}]", _shown(named)))
        seen.add(text)
    return out


def _check_logic(value: Any, schema: Object, path: str, budget: _Matching) -> list[FieldError]:
    out = [
        error for each in items(schema, "allOf") for error in _validate(value, each, path, budget)
    ]

    def add(words: str) -> None:
        out.append(fe.invalid("<nil>", "", f'"{path}" must {words}'))

    any_of, one_of = items(schema, "anyOf"), items(schema, "oneOf")
    if any_of and all(_validate(value, each, path, budget) for each in any_of):
        add("validate at least one schema (anyOf)")
    if one_of:
        valid = sum(not _validate(value, each, path, budget) for each in one_of)
        if valid != 1:
            count = f"{valid} valid alternatives" if valid else "none valid"
            add(f"validate one and only one schema (oneOf). Found {count}")
    if schema.get("not") is not None and not _validate(value, schema["not"], path, budget):
        add("not validate the schema (not)")
    return out
