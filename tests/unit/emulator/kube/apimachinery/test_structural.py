"""Schemas of custom resources, in cases that the API server's responses do not show."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.schema.formats import FORMATS
from podwire.emulator.kube.apimachinery.schema.structural import (
    fill_in,
    prune,
    unknown_fields,
    validate,
)
from podwire.emulator.kube.apimachinery.status import StatusError

SPEC: dict[str, Any] = {"type": "object", "properties": {"a": {"type": "string"}}}
SCHEMA: dict[str, Any] = {"type": "object", "properties": {"spec": SPEC}}


def test_fields_stored_before_there_was_pruning_stay() -> None:
    old = {"kind": "Foo", "metadata": {"name": "x"}, "spec": {"a": "b", "old": 1}}
    new = {"kind": "Foo", "metadata": {"name": "x"}, "spec": {"a": "c", "old": 2, "new": 1}}
    prune(new, SCHEMA, old)
    assert new["spec"] == {"a": "c", "old": 2}


def test_embedded_objects_keep_what_every_object_has() -> None:
    inner = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "status": {}}
    schema = {"type": "object", "properties": {"pod": {"type": "object"}}}
    assert unknown_fields({"pod": inner}, schema) == [
        ("pod", "apiVersion"), ("pod", "kind"), ("pod", "metadata"), ("pod", "status"),
    ]  # fmt: skip
    schema["properties"]["pod"]["x-kubernetes-embedded-resource"] = True  # type: ignore[index]
    assert unknown_fields({"pod": inner}, schema) == [("pod", "status")]


def test_defaults_need_their_parent_and_are_not_shared() -> None:
    leaf = {"type": "array", "default": [1], "items": {"type": "integer"}}
    schema = {"properties": {"in": {"type": "object", "properties": {"leaf": leaf}}}}
    absent: dict[str, Any] = {}
    fill_in(absent, schema)
    assert absent == {}
    first: dict[str, Any] = {"in": {}}
    fill_in(first, schema)
    first["in"]["leaf"].append(2)
    assert leaf["default"] == [1]


def test_patterns_have_the_syntax_of_go() -> None:
    assert validate("a\n", {"type": "string", "pattern": "^a$"}, "p")
    assert not validate("a$", {"type": "string", "pattern": r"^a\$"}, "p")
    assert validate("x", {"type": "string", "pattern": r"\pL{2}("}, "p")
    assert validate("x", {"type": "string", "pattern": r"^\pL{2}$"}, "p")


def test_a_pattern_that_takes_too_long_rejects_the_object_with_the_reason() -> None:
    costly = {"type": "string", "pattern": "[ab]*a[ab]{900}c"}
    schema = {"type": "object", "additionalProperties": {"anyOf": [costly, {"type": "string"}]}}
    (error,) = validate({"a": "ab" * 100_000, "b": ""}, schema)
    assert "a in body cannot be checked by the pattern '[ab]*a[ab]{900}c'" in str(error)


def test_the_patterns_of_a_large_object_are_checked_quickly() -> None:
    names = {
        "type": "array",
        "items": {"type": "string", "pattern": "^[a-z]([-a-z0-9]*[a-z0-9])?$"},
    }
    assert validate([f"name-{number}" for number in range(20_000)], names, "p") == []


@pytest.mark.parametrize(
    ("name", "right", "wrong"),
    [
        ("byte", "YWI=", "YWI"),
        ("cidr", "10.0.0.0/8", "10.0.0.0"),
        ("date", "2026-01-31", "2026-02-31"),
        ("date-time", "2026-01-02T03:04:05.6Z", "2026-01-02"),
        ("date", "2024-05-01", "20240501"),
        ("date", "2024-01-01", "2024-W01-1"),
        ("date-time", "2024-05-01T23:59:59Z", "2024-05-01T24:00:00Z"),
        ("date-time", "2024-05-01t19:00:00z", "2024-05-01T00:60:00Z"),
        ("date-time", "2024-05-01T00:00:00+02:00", "2024-05-01T00:00:60Z"),
        ("duration", "1h30m", "soon"),
        ("email", "a@example.com", "a"),
        ("hostname", "a.example.com", "a..b"),
        ("ipv4", "10.0.0.1", "fe80::1"),
        ("ipv6", "fe80::1", "10.0.0.1"),
        ("mac", "00:11:22:33:44:55", "00:11"),
        ("uri", "https://example.com/a", "example"),
        ("uuid", "0e1d2c3b-0000-4000-8000-000000000000", "0e1d2c3b"),
    ],
)
def test_formats(name: str, right: str, wrong: str) -> None:
    assert FORMATS[name](right)
    assert not FORMATS[name](wrong)


def test_defaults_of_many_items_are_bounded() -> None:
    item = {"type": "object", "properties": {"text": {"type": "string", "default": "x" * 10_000}}}
    schema = {"type": "array", "items": item}
    few: list[dict[str, str]] = [{} for _ in range(100)]
    fill_in(few, schema)
    assert len(few[-1]["text"]) == 10_000
    with pytest.raises(StatusError, match="limit is 3145728 for defaults, such as that of text"):
        fill_in([{} for _ in range(50_000)], schema)
