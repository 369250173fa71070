"""Adds the CEL rules of a schema to the strategy of a custom resource."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.fielderrors import ErrorKind

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.cel.schemas import SchemaRules
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Strategy

# Objects with such errors skip the rules, which may assume that the schema is satisfied.
_BLOCKING: Final = (
    ErrorKind.REQUIRED, ErrorKind.NOT_SUPPORTED, ErrorKind.TOO_LONG, ErrorKind.TOO_MANY,
)  # fmt: skip
_NOT_CHECKED: Final = (
    "some validation rules were not checked because the object was invalid; correct the existing "
    "errors to complete validation"
)


def with_rules(strategy: Strategy, schema: Object) -> Strategy:
    """The strategy of a custom resource whose schema has rules."""

    @functools.cache
    def rules() -> SchemaRules:
        # Few clusters need the language.
        from podwire.emulator.kube.apimachinery.cel.schemas import SchemaRules

        return SchemaRules(schema)

    def validate(obj: Object) -> list[FieldError]:
        found = strategy.validate(obj)
        if any(each.kind in _BLOCKING or "must be of type" in each.detail for each in found):
            return [*found, fe.invalid("<nil>", None, _NOT_CHECKED)]
        return found + rules().validate(obj, None, transitions=False)

    return strategy._replace(
        validate=validate,
        advise=lambda obj: [*strategy.advise(obj), *rules().warnings],
        validate_create=lambda obj: rules().validate(obj, None, transitions=True),
        validate_update=lambda new, old: rules().validate(new, old, transitions=True),
    )
