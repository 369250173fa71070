"""The rules of a custom resource's schema (``x-kubernetes-validations``).

Source: k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel.
"""

from __future__ import annotations

import base64
import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.cel.gaps import first_gap
from podwire.emulator.kube.apimachinery.cel.program import Budget, Program
from podwire.emulator.kube.apimachinery.cel.syntax import (
    INVALID_MATCHES_ARGUMENT,
    ExpressionError,
    PatternError,
)
from podwire.emulator.kube.apimachinery.cel.types import DYN, STRING, Type
from podwire.emulator.kube.apimachinery.cel.values import (
    NOTHING,
    CelError,
    Optional,
    TooMuchWorkError,
    parse_duration,
    parse_timestamp,
)
from podwire.emulator.kube.apimachinery.fielderrors import ErrorKind, FieldError
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.schema.rules import RULES, children, has_rules
from podwire.emulator.kube.apimachinery.schema.structural import REWRITE_PATTERN

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# Characters of a message that an expression makes (MaxEvaluatedMessageExpressionSizeBytes).
MAX_MESSAGE: Final = 5 * 1024
_SCALARS: Final = {"string": "string", "boolean": "bool", "integer": "int", "number": "double"}
_FORMATS: Final[dict[str, tuple[str, Callable[[str], Any]]]] = {
    "byte": ("bytes", base64.b64decode),
    "duration": ("google.protobuf.Duration", parse_duration),
    "date": ("google.protobuf.Timestamp", lambda text: parse_timestamp(f"{text}T00:00:00Z")),
    "date-time": ("google.protobuf.Timestamp", parse_timestamp),
}
# What every object has; of the metadata, rules see only these two.
_ENVELOPE: Final = {
    "apiVersion": STRING,
    "kind": STRING,
    "metadata": Type("object", (), {"name": STRING, "generateName": STRING}),
}


def type_of(schema: Object, *, is_root: bool = False) -> Type:
    """The type of values of a schema."""
    if schema.get("x-kubernetes-int-or-string"):
        return DYN
    match schema.get("type"):
        case "array":
            return Type("list", (type_of(schema.get("items") or {}),))
        case "object":
            others = schema.get("additionalProperties")
            if isinstance(others, dict):
                return Type("map", (STRING, type_of(others)))
            fields = {
                name: type_of(each) for name, each in (schema.get("properties") or {}).items()
            }
            is_resource = is_root or schema.get("x-kubernetes-embedded-resource")
            if is_resource and not _declares_envelope(fields):
                fields |= _ENVELOPE
            return Type("object", (), fields)
        case "string" if schema.get("format") in _FORMATS:
            return Type(_FORMATS[schema["format"]][0])
    return Type(_SCALARS.get(str(schema.get("type")), "dyn"))


def _declares_envelope(fields: Mapping[str, Type]) -> bool:
    """Whether a resource declares all that every object has; rules then see its own metadata."""
    metadata = fields.get("metadata", DYN).fields or {}
    return _ENVELOPE.keys() <= fields.keys() and {"name", "generateName"} <= metadata.keys()


def converted(value: Any, schema: Object) -> Any:
    """A value as rules see it: texts of some formats are times, numbers are no integers."""
    if isinstance(value, list):
        inner = schema.get("items") or {}
        return [converted(each, inner) for each in value]
    if isinstance(value, dict):
        known, others = schema.get("properties") or {}, schema.get("additionalProperties")
        others = others if isinstance(others, dict) else {}
        return {key: converted(each, known.get(key, others)) for key, each in value.items()}
    if isinstance(value, str) and schema.get("format") in _FORMATS:
        try:
            return _FORMATS[schema["format"]][1](value)
        except ValueError:
            return value
    if type(value) is int and schema.get("type") == "number":
        return float(value)
    return value


class ResultTypeError(ValueError):
    """A rule whose result is not a bool."""

    def __init__(self, found: Type) -> None:
        super().__init__("cel expression must evaluate to a bool")
        self.found = found


class _Rule(NamedTuple):
    """A compiled rule; ``message`` makes its text, if it has an expression for that."""

    program: Program
    message: Program | None
    section: Object

    @property
    def is_transition(self) -> bool:
        """Whether it compares with the old value."""
        return "oldSelf" in self.program.names

    @property
    def text(self) -> str:
        """What it is called in errors."""
        return str(self.section.get("message") or self.section.get("rule") or "").strip()


def compile_rule(section: Object, itself: Type) -> _Rule:
    """ExpressionError, or ValueError for one of the wrong type."""
    old = Type("optional_type", (itself,)) if section.get("optionalOldSelf") else itself
    names = {"self": itself, "oldSelf": old}
    program = Program(str(section.get("rule") or ""), names)
    if program.result.name != "bool":
        raise ResultTypeError(program.result)
    message = None
    if section.get("messageExpression"):
        try:
            message = Program(str(section["messageExpression"]), names)
        except PatternError as error:
            raise ValueError(f"messageExpression instantiation failed: {error}") from None
        except ExpressionError as error:
            raise ValueError(f"messageExpression compilation failed: {error}") from None
        if message.result.name != "string":
            raise ValueError("messageExpression must evaluate to a string")
    return _Rule(program, message, section)


class SchemaRules:
    """The rules of one version of a custom resource, compiled when first needed."""

    def __init__(self, schema: Object) -> None:
        self._schema = schema

    @functools.cached_property
    def _root(self) -> _Part:
        return _Part(self._schema, is_root=True)

    @functools.cached_property
    def warnings(self) -> list[str]:
        """The warnings about stored rules that do not compile."""
        return [printable(each) for each in self._root.warnings("")]

    def validate(self, value: Object, old: Object | None, *, transitions: bool) -> list[FieldError]:
        """Evaluate an object's rules: those that compare it with the old one, or all others."""
        out: list[FieldError] = []
        if transitions:
            out += self._root.compile_errors(value, old, "")
        try:
            self._root.validate(value, old, "", Budget(), out, transitions=transitions)
        except TooMuchWorkError:
            text = (
                "validation failed due to running out of cost budget, no further validation rules "
                "will be run"
            )
            out.append(fe.invalid("<nil>", "object", text))
        return out


class _StoredRule(NamedTuple):
    """A stored rule: its program if it compiles, and the messages for writes if it does not."""

    rule: _Rule | None = None
    # Rejects new values.
    error: str = ""
    warning: str = ""


def _compile_stored(section: Object, itself: Type) -> _StoredRule:
    """Compile a stored rule, which may be invalid if a release before 0.4.0 accepted it."""
    if not str(section.get("rule") or "").strip():
        return _StoredRule(warning="is empty, and has no effect")
    try:
        rule = compile_rule({**section, "messageExpression": ""}, itself)
    except ExpressionError as error:
        if gap := first_gap(error):
            return _not_emulated(gap)
        return _invalid(_compile_error(error))
    except ResultTypeError as error:
        # cel-go may infer a type that is unknown here.
        is_unknown = error.found.name == "dyn"
        return _not_emulated("its type is unknown") if is_unknown else _invalid(str(error))
    if not section.get("messageExpression"):
        return _StoredRule(rule)
    try:
        return _StoredRule(compile_rule(section, itself))
    except ValueError as error:
        reason = str(error).partition("\n")[0]
        return _StoredRule(rule, warning=f"uses its default message: {reason}")


def _compile_error(error: ExpressionError) -> str:
    if isinstance(error, PatternError):
        return f"program instantiation failed: {error}; {REWRITE_PATTERN}"
    if any(text == INVALID_MATCHES_ARGUMENT for _, text in error.problems):
        return f"compilation failed: {error}; {REWRITE_PATTERN}"
    return f"compilation failed: {error}"


def _invalid(reason: str) -> _StoredRule:
    summary = reason.partition("\n")[0]
    warning = f"rejects all new values until it is corrected: {summary}"
    return _StoredRule(error=f"rule compile error: {reason}", warning=warning)


def _not_emulated(reason: str) -> _StoredRule:
    return _StoredRule(warning=f"is not checked; it may use CEL that is not emulated: {reason}")


def _without_metadata(value: Any) -> Any:
    return {**value, "metadata": None} if isinstance(value, dict) else value


class _Part:
    """A part of a schema that has rules, itself or below."""

    def __init__(self, schema: Object, *, is_root: bool = False) -> None:
        self.schema = schema
        itself = type_of(schema, is_root=is_root) if schema.get(RULES) else DYN
        self.stored = [_compile_stored(each, itself) for each in items(schema, RULES)]
        self.rules = [each.rule for each in self.stored if each.rule]
        self.invalid = [each.error for each in self.stored if each.error]
        self.parts = {
            place.removeprefix("properties[").removesuffix("]")
            if "[" in place
            else f"*{place}": _Part(each)
            for place, each in children(schema)
            if has_rules(each)
        }
        self.has_invalid: bool = bool(self.invalid) or any(
            part.has_invalid for part in self.parts.values()
        )

    def warnings(self, path: str) -> Iterator[str]:
        """Yield a warning for each rule, here or below, that does not apply as it is written."""
        for i, stored in enumerate(self.stored):
            if stored.warning:
                where = f"{path}.{RULES}[{i}]".removeprefix(".")
                yield f"the CustomResourceDefinition's rule {where} {stored.warning}"
        for key, part in self.parts.items():
            yield from part.warnings(f"{path}[*]" if key.startswith("*") else f"{path}.{key}")

    def compile_errors(self, value: Any, old: Any, path: str) -> Iterator[FieldError]:
        """Yield an error for each invalid rule of a new value, here or below.

        Nothing within an unchanged value fails, so existing objects can be labeled and deleted.
        """
        if not self.has_invalid or value is None or value == old:
            return
        if path or _without_metadata(value) != _without_metadata(old):
            for error in self.invalid:
                yield fe.invalid(path or "<nil>", self.schema.get("type"), error)
        for part, member, before, where in self._members(value, old, path):
            yield from part.compile_errors(member, before, where)

    def validate(
        self,
        value: Any,
        old: Any,
        path: str,
        budget: Budget,
        out: list[FieldError],
        *,
        transitions: bool,
    ) -> None:
        if value is None:
            return
        rules = [each for each in self.rules if each.is_transition == transitions]
        if rules:
            itself = converted(value, self.schema)
            before = None if old is None else converted(old, self.schema)
            for rule in rules:
                self._evaluate_rule(rule, itself, before, path, budget, out)
        for part, member, old_member, where in self._members(value, old, path):
            part.validate(member, old_member, where, budget, out, transitions=transitions)

    def _members(self, value: Any, old: Any, path: str) -> Iterator[tuple[_Part, Any, Any, str]]:
        """Yield the part, value, old value and path of each field or item that has rules."""
        if isinstance(value, dict):
            had = old if isinstance(old, dict) else {}
            for key, each in value.items():
                part = self.parts.get(key) or self.parts.get("*additionalProperties")
                if part is not None:
                    yield part, each, had.get(key), f"{path}.{key}" if path else key
        elif isinstance(value, list) and (part := self.parts.get("*items")):
            olds = self._by_keys(old)
            for i, each in enumerate(value):
                before = olds.get(self._keys(each)) if olds else None
                yield part, each, before, f"{path}[{i}]"

    def _by_keys(self, old: Any) -> dict[str, Any]:
        """Old members of a list whose members have keys; those of others cannot be correlated."""
        if self.schema.get("x-kubernetes-list-type") != "map" or not isinstance(old, list):
            return {}
        return {self._keys(each): each for each in old}

    def _keys(self, member: Any) -> str:
        names = items(self.schema, "x-kubernetes-list-map-keys")
        return repr([member.get(name) for name in names]) if isinstance(member, dict) else ""

    def _evaluate_rule(
        self,
        rule: _Rule,
        itself: Any,
        before: Any,
        path: str,
        budget: Budget,
        out: list[FieldError],
    ) -> None:
        section, kind = rule.section, str(self.schema.get("type") or "")
        optional = bool(section.get("optionalOldSelf"))
        if rule.is_transition and before is None and not optional:
            return
        if optional:
            before = NOTHING if before is None else Optional(True, before)
        names = {"self": itself, "oldSelf": before}
        where = path or "<nil>"
        try:
            if rule.program.evaluate(names, budget) is True:
                return
        except CelError as error:
            text = f"{error} evaluating rule: {rule.text}"
            if str(error) == "no such overload":
                text = (
                    f"'{error}': call arguments did not match a supported operator, function or "
                    f"macro signature for rule: {rule.text}"
                )
            out.append(fe.invalid(where, kind, text))
            return
        text = rule.text if section.get("message") else f"failed rule: {rule.text}"
        text = _message(rule, names, budget) or text
        extra = str(section.get("fieldPath") or "")
        where = f"{path}{extra}".lstrip(".") or "<nil>" if extra else where
        out.append(_error(str(section.get("reason") or ""), where, kind, text))


def _message(rule: _Rule, names: Object, budget: Budget) -> str:
    """The text of the rule's expression for it, "" without a usable one."""
    if rule.message is None:
        return ""
    try:
        text = str(rule.message.evaluate(names, budget)).strip()
    except CelError:
        return ""
    return "" if "\n" in text or len(text) > MAX_MESSAGE else text


def _error(reason: str, where: str, kind: str, text: str) -> FieldError:
    match reason:
        case "FieldValueForbidden":
            return fe.forbidden(where, text)
        case "FieldValueRequired":
            return fe.required(where, text)
        case "FieldValueDuplicate":
            return FieldError(where, ErrorKind.DUPLICATE, kind, "")
    return fe.invalid(where, kind, text)


def problems(
    schema: Object, path: str, *, is_root: bool = True, within: str = ""
) -> list[FieldError]:
    """What is wrong with a definition's rules; ``within`` is a list whose members have no keys."""
    out: list[FieldError] = []
    for i, section in enumerate(items(schema, RULES)):
        where = f"{path}.{RULES}[{i}]"
        wrong = _wrong_texts(section, where)
        out += wrong or _wrong_rule(section, type_of(schema, is_root=is_root), where, within)
    for place, each in children(schema):
        keyless = place == "items" and schema.get("x-kubernetes-list-type") != "map"
        inner = f"{path}.{place}"
        out += problems(each, inner, is_root=False, within=inner if keyless else within)
    return out


def _wrong_texts(section: Object, where: str) -> list[FieldError]:
    rule, message = str(section.get("rule") or "").strip(), section.get("message")
    out: list[FieldError] = []
    if not rule:
        out.append(fe.required(f"{where}.rule", "rule is not specified"))
    elif message and not message.strip():
        text = "message must be non-empty if specified"
        out.append(fe.invalid(f"{where}.message", message, text))
    elif message and "\n" in message.strip():
        out.append(fe.invalid(f"{where}.message", message, "message must not contain line breaks"))
    elif "\n" in rule and not message:
        text = "message must be specified if rule contains line breaks"
        out.append(fe.required(f"{where}.message", text))
    reason = section.get("reason")
    known = tuple(f"FieldValue{each}" for each in ("Duplicate", "Forbidden", "Invalid", "Required"))
    out += fe.optional_one_of(f"{where}.reason", reason, known)
    return out


def _wrong_rule(section: Object, itself: Type, where: str, within: str) -> list[FieldError]:
    shown = fe.Text(_in_go(section))
    try:
        rule = compile_rule(section, itself)
    except PatternError as error:
        return [fe.invalid(f"{where}.rule", shown, f"program instantiation failed: {error}")]
    except ExpressionError as error:
        return [fe.invalid(f"{where}.rule", shown, f"compilation failed: {error}")]
    except ValueError as error:
        key = "messageExpression" if str(error).startswith("message") else "rule"
        return [fe.invalid(f"{where}.{key}", shown, str(error))]
    if rule.is_transition and within:
        text = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {within}"
        return [fe.invalid(f"{where}.rule", section["rule"], text)]
    if section.get("optionalOldSelf") is not None and not rule.is_transition:
        text = "may not be set if oldSelf is not used in rule"
        return [fe.invalid(f"{where}.optionalOldSelf", section["optionalOldSelf"], text)]
    return []


def _in_go(section: Object) -> str:
    """``%#v`` of the rule."""
    from podwire.emulator.kube.apimachinery.gotext import quote

    texts = [
        f"{name}:{quote(str(section.get(key) or ''))}"
        for name, key in (
            ("Rule", "rule"), ("Message", "message"), ("MessageExpression", "messageExpression"),
        )
    ]  # fmt: skip
    texts.append("Reason:(*apiextensions.FieldValueErrorReason)(nil)")
    texts.append(f"FieldPath:{quote(str(section.get('fieldPath') or ''))}")
    texts.append("OptionalOldSelf:(*bool)(nil)")
    return f"apiextensions.ValidationRule{{{', '.join(texts)}}}"
