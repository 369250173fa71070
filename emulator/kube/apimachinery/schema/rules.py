"""The rules of schemas (``x-kubernetes-validations``) in the strategy of custom resources."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.fielderrors import ErrorKind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.cel.schemas import SchemaRules
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Obj
    from podwire.emulator.kube.apimachinery.resources import Strategy

RULES: Final = "x-kubernetes-validations"
# Objects with such errors are not shown to rules, which may expect what the schema says.
_BLOCKING: Final = (
    ErrorKind.REQUIRED, ErrorKind.NOT_SUPPORTED, ErrorKind.TOO_LONG, ErrorKind.TOO_MANY,
)  # fmt: skip
_NOT_ASKED: Final = (
    "some validation rules were not checked because the object was invalid; correct the existing "
    "errors to complete validation"
)


def children(schema: Obj) -> Iterator[tuple[str, Obj]]:
    """The schemas of what a value has, with their place in its schema."""
    for name, each in (schema.get("properties") or {}).items():
        yield f"properties[{name}]", each
    for key in ("additionalProperties", "items"):
        if isinstance(schema.get(key), dict):
            yield key, schema[key]


def has_rules(schema: Any) -> bool:
    """Whether a schema has rules anywhere."""
    return bool(schema.get(RULES)) or any(has_rules(each) for _, each in children(schema))


def with_rules(strategy: Strategy, schema: Obj) -> Strategy:
    """The strategy of a custom resource whose schema has rules."""

    @functools.cache
    def rules() -> SchemaRules:
        # Few clusters need the language.
        from podwire.emulator.kube.apimachinery.cel.schemas import SchemaRules

        return SchemaRules(schema)

    def validate(obj: Obj) -> list[FieldError]:
        found = strategy.validate(obj)
        if any(each.kind in _BLOCKING or "must be of type" in each.detail for each in found):
            return [*found, fe.invalid("<nil>", None, _NOT_ASKED)]
        return found + rules().validate(obj, None, transitions=False)

    return strategy._replace(
        validate=validate,
        validate_create=lambda obj: rules().validate(obj, None, transitions=True),
        validate_update=lambda new, old: rules().validate(new, old, transitions=True),
    )
