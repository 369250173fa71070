"""Finds the validation rules (``x-kubernetes-validations``) in a schema."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

RULES: Final = "x-kubernetes-validations"


def children(schema: Object) -> Iterator[tuple[str, Object]]:
    """The schemas of what a value has, with their place in its schema."""
    for name, each in (schema.get("properties") or {}).items():
        yield f"properties[{name}]", each
    for key in ("additionalProperties", "items"):
        if isinstance(schema.get(key), dict):
            yield key, schema[key]


def has_rules(schema: Any) -> bool:
    """Whether a schema has rules anywhere."""
    return bool(schema.get(RULES)) or any(has_rules(each) for _, each in children(schema))
