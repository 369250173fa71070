"""``x-kubernetes-validations``: the rules of a custom resource's schema."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.cel.strategy import with_rules
from podwire.emulator.kube.apimachinery.kinds.apiextensions.definitionschema import check_schema
from podwire.emulator.kube.apimachinery.resources import Strategy
from podwire.emulator.kube.apimachinery.schema.structural import validate

Obj = dict[str, Any]


def schema(*rules: Obj, **properties: Obj) -> Obj:
    fields = {
        "min": {"type": "integer"},
        "max": {"type": "integer"},
        "until": {"type": "string", "format": "date-time"},
        **properties,
    }
    spec = {"type": "object", "properties": fields, "x-kubernetes-validations": list(rules)}
    return {"type": "object", "properties": {"spec": spec}}


def said(wanted: Obj, new: Obj, old: Obj | None = None) -> list[str]:
    """Return the validation errors for an object with this spec."""
    strategy = with_rules(Strategy(validate=lambda obj: validate(obj, wanted)), wanted)
    obj = {"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "n"}, "spec": new}
    found = strategy.validate(obj)
    found += (
        strategy.validate_create(obj)
        if old is None
        else strategy.validate_update(obj, {**obj, "spec": old})
    )
    return [str(each) for each in found]


ORDER = {"rule": "self.min <= self.max", "message": "min is more than max"}


@pytest.mark.parametrize(
    ("rule", "new", "expected"),
    [
        (ORDER, {"min": 1, "max": 2}, []),
        (ORDER, {"min": 3, "max": 2}, ['spec: Invalid value: "object": min is more than max']),
        (
            {"rule": ORDER["rule"]},
            {"min": 3, "max": 2},
            ['spec: Invalid value: "object": failed rule: self.min <= self.max'],
        ),
        (
            ORDER | {"messageExpression": "'%d is too much'.format([self.min])"},
            {"min": 3, "max": 2},
            ['spec: Invalid value: "object": 3 is too much'],
        ),
        (
            ORDER | {"fieldPath": ".min", "reason": "FieldValueForbidden"},
            {"min": 3, "max": 2},
            ["spec.min: Forbidden: min is more than max"],
        ),
        (
            ORDER,
            {"min": 1},
            [
                'spec: Invalid value: "object": no such key: max evaluating rule: '
                "min is more than max"
            ],
        ),
        (
            {"rule": "self.until > timestamp('2026-01-01T00:00:00Z')"},
            {"until": "2027-01-01T00:00:00Z"},
            [],
        ),
    ],
)
def test_a_rule_validates_its_part_of_the_object(rule: Obj, new: Obj, expected: list[str]) -> None:
    assert said(schema(rule), new) == expected


def test_rules_are_skipped_when_schema_validation_fails() -> None:
    found = said(schema(ORDER), {"min": "1", "max": 2})
    assert found[0].startswith("spec.min: Invalid value")
    assert found[1] == (
        "<nil>: Invalid value: null: some validation rules were not checked because the object was "
        "invalid; correct the existing errors to complete validation"
    )


def test_transitions_compare_with_what_there_was() -> None:
    port = {
        "type": "object",
        "properties": {"name": {"type": "string"}, "port": {"type": "integer"}},
        "required": ["name"],
        "x-kubernetes-validations": [{"rule": "self.port == oldSelf.port", "message": "fixed"}],
    }
    ports = {
        "type": "array",
        "items": port,
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
    }
    wanted = schema({"rule": "self.min >= oldSelf.min", "message": "cannot shrink"}, ports=ports)
    assert not check_schema(wanted, "s")
    a, b = {"name": "a", "port": 1}, {"name": "b", "port": 2}
    assert said(wanted, {"min": 1}) == []
    assert said(wanted, {"min": 1, "ports": [b, a]}, {"min": 1, "ports": [a]}) == []
    assert said(wanted, {"min": 1, "ports": [b, a | {"port": 3}]}, {"min": 2, "ports": [a]}) == [
        'spec: Invalid value: "object": cannot shrink',
        'spec.ports[1]: Invalid value: "object": fixed',
    ]
    first = schema({"rule": "!oldSelf.hasValue() || self.min > 0", "optionalOldSelf": True})
    assert said(first, {"min": 0}) == []
    assert len(said(first, {"min": 0}, {"min": 0})) == 1


@pytest.mark.parametrize(
    ("wrong", "expected"),
    [
        ({"type": "string"}, 's.type: Invalid value: "string": must be object at the root'),
        ({"properties": {}}, "s.type: Required value: must not be empty at the root"),
        (
            schema(a={}),
            "properties[a].type: Required value: must not be empty for",
        ),
        (schema(a={"type": "array"}), "s.properties[spec].properties[a].items: Required value"),
        (
            schema(a={"type": "string", "anyOf": [{"type": "string"}]}),
            "properties[a].anyOf[0].type: Forbidden: must be empty to be structural",
        ),
        (schema({"rule": " "}), "[0].rule: Required value: rule is not specified"),
        (
            schema({"rule": "'a'.matches('(?=a)')"}),
            "compilation failed: ERROR: <input>:1:13: invalid matches argument",
        ),
        (
            schema({"rule": "'a'.find('(') == 'a'"}),
            "program instantiation failed: error parsing regexp: missing closing ): `(`",
        ),
        (schema({"rule": "self.min"}), "cel expression must evaluate to a bool"),
        (
            schema({"rule": "self.size > 1"}),
            "compilation failed: ERROR: <input>:1:5: undefined field 'size'",
        ),
        (
            schema({"rule": "self.min > 'a'"}),
            "found no matching overload for '_>_' applied to '(int, string)'",
        ),
        (
            schema({"rule": "true", "optionalOldSelf": True}),
            "may not be set if oldSelf is not used in rule",
        ),
    ],
)
def test_invalid_definitions_are_rejected(wrong: Obj, expected: str) -> None:
    (found,) = check_schema(wrong, "s")
    assert expected in str(found)


LOOKAHEAD = {"pattern": "^(?!bad)"}


@pytest.mark.parametrize(
    "checks",
    [
        LOOKAHEAD,
        {"not": LOOKAHEAD},
        {"anyOf": [LOOKAHEAD]},
        {"x-kubernetes-validations": [{"rule": "self.matches('^(?!bad)')"}]},
        {"x-kubernetes-validations": [{"rule": "self.find('^(?!bad)') == ''"}]},
    ],
)
def test_a_stored_pattern_that_does_not_compile_rejects_new_values(checks: Obj) -> None:
    wanted = schema(name={"type": "string", **checks})
    assert any("rewrite it in RE2 syntax" in each for each in said(wanted, {"name": "bad9"}))
    assert said(wanted, {"min": 1}) == []


def test_a_stored_rule_applies_although_its_message_does_not_compile() -> None:
    wanted = schema(ORDER | {"messageExpression": "'a'.find('(?=a)')"})
    assert said(wanted, {"min": 3, "max": 2}) == [
        'spec: Invalid value: "object": min is more than max'
    ]


def warnings_of(wanted: Obj) -> list[str]:
    return with_rules(Strategy(), wanted).advise({})


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        ("self.mni > 1", "compilation failed: ERROR: <input>:1:5: undefined field 'mni'"),
        ("self.min >", "compilation failed: ERROR: <input>:1:11: Syntax error"),
        ("self.min > 'a'", "compilation failed: ERROR: <input>:1:10: found no matching overload"),
        ("nonsense(self)", "compilation failed: ERROR: <input>:1:9: undeclared reference"),
        ("self.min", "cel expression must evaluate to a bool"),
    ],
)
def test_a_stored_rule_that_kubernetes_rejects_too_rejects_new_values(
    rule: str, reason: str
) -> None:
    wanted = schema({"rule": rule})
    (error,) = said(wanted, {"min": 2})
    assert error.startswith(f'spec: Invalid value: "object": rule compile error: {reason}')
    assert said(wanted, {"min": 2}, {"min": 1}) == [error]
    assert said(wanted, {"min": 2}, {"min": 2}) == []
    (warning,) = warnings_of(wanted)
    assert "spec.x-kubernetes-validations[0] rejects all new values" in warning
    assert "\n" not in warning


@pytest.mark.parametrize(
    "rule",
    [
        "isSemver('1.2.3')",
        "[self.min].first().hasValue()",
        "format.dns1123LabelPrefix().validate('a').hasValue()",
        "optional.of([1])[0].hasValue()",
        "int(duration('1s')) > 0",
        "google.protobuf.Int64Value{value: 1} == 1",
        "(" * 60 + "true" + ")" * 60,
    ],
)
def test_a_stored_rule_that_only_kubernetes_compiles_draws_a_warning(rule: str) -> None:
    wanted = schema({"rule": rule}, ORDER)
    assert said(wanted, {"min": 1, "max": 2}) == []
    assert len(said(wanted, {"min": 3, "max": 2})) == 1
    (warning,) = warnings_of(wanted)
    assert "not emulated" in warning


def test_a_stored_message_that_does_not_compile_draws_a_warning() -> None:
    (warning,) = warnings_of(schema(ORDER | {"messageExpression": "self.mni"}))
    assert "uses its default message: messageExpression compilation failed" in warning
    assert warnings_of(schema(ORDER)) == []


def test_rules_see_the_metadata_that_an_embedded_resource_declares() -> None:
    text = {"type": "string"}
    names = dict.fromkeys(("name", "generateName", "namespace"), text)
    fields = {"apiVersion": text, "kind": text, "metadata": {"type": "object", "properties": names}}
    inner = {"type": "object", "x-kubernetes-embedded-resource": True, "properties": fields}
    wanted = schema({"rule": "self.inner.metadata.namespace == 'a'"}, inner=inner)
    assert check_schema(wanted, "s") == []


BROKEN = {"type": "string", "x-kubernetes-validations": [{"rule": "size(self) >"}]}
BROKEN_FIELD = {"type": "object", "properties": {"a": BROKEN}}


@pytest.mark.parametrize(
    ("items", "old", "new"),
    [
        (BROKEN, "x", "y"),
        (BROKEN_FIELD, {"a": "x"}, {"a": "y"}),
        ({"type": "array", "items": BROKEN}, ["x"], ["y"]),
    ],
)
def test_a_stored_invalid_rule_accepts_the_items_of_an_unchanged_array(
    items: Obj, old: Any, new: Any
) -> None:
    wanted = schema(array={"type": "array", "items": items})
    assert said(wanted, {"array": [old]}, {"array": [old]}) == []
    assert said(wanted, {"array": [old], "min": 2}, {"array": [old], "min": 1}) == []
    (error,) = said(wanted, {"array": [new]}, {"array": [old]})
    assert error.startswith("spec.array[0]")
    assert "rule compile error" in error


def test_a_stored_invalid_rule_ignores_only_the_metadata_of_the_object() -> None:
    wanted = schema({"rule": "self >"}, metadata={"type": "string"})
    assert len(said(wanted, {"metadata": "x"}, {"metadata": "y"})) == 1
    at_root = with_rules(Strategy(), BROKEN | {"type": "object"})
    assert at_root.validate_update({"metadata": {"labels": {"a": "b"}}}, {"metadata": {}}) == []
