"""Expressions of webhooks and policies: what they may name, and their compiled forms."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.cel.program import Program
from podwire.emulator.kube.apimachinery.cel.structs import PatchKeys, no_structs, patch_structs
from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError
from podwire.emulator.kube.apimachinery.cel.types import BOOL, DYN, STRING, Type

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# Expressions that are kept compiled, some 10 KiB each.
MAX_COMPILED: Final = 1024
# Characters of a message that an expression makes (MaxEvaluatedMessageExpressionSizeBytes).
MAX_MESSAGE: Final = 5 * 1024


def _object(*texts: str, **others: Type) -> Type:
    return Type("object", (), {**dict.fromkeys(texts, STRING), **others})


_KIND, _RESOURCE = _object("group", "version", "kind"), _object("group", "version", "resource")
_USER: Final = _object(
    "username", "uid", groups=Type("list", (STRING,)),
    extra=Type("map", (STRING, Type("list", (STRING,)))),
)  # fmt: skip
_REQUEST: Final = _object(
    "subResource", "requestSubResource", "name", "namespace", "operation",
    kind=_KIND, resource=_RESOURCE, requestKind=_KIND, requestResource=_RESOURCE, userInfo=_USER,
    dryRun=BOOL, options=DYN,
)  # fmt: skip
_AUTHORIZER: Final = Type(
    "kubernetes.authorization.Authorizer",
    fields={"requestResource": Type("kubernetes.authorization.ResourceCheck")},
)
NAMES: Final = {
    "object": DYN,
    "oldObject": DYN,
    "request": _REQUEST,
    "authorizer": _AUTHORIZER,
    "params": DYN,
    "namespaceObject": DYN,
}


@functools.lru_cache(MAX_COMPILED)
def _compiled(expression: str, variables: tuple[tuple[str, str], ...], patches: bool) -> Program:
    types = [(name, _type_of(text, variables[:i])) for i, (name, text) in enumerate(variables)]
    names = {**NAMES, "variables": Type("object", (), dict(types))}
    if patches:
        names["jsonpatch"] = Type(PatchKeys.cel_type)
    return Program(expression, names, patch_structs if patches else no_structs)


@functools.lru_cache(MAX_COMPILED)
def _type_of(expression: str, variables: tuple[tuple[str, str], ...]) -> Type:
    """Return a variable's type; an invalid variable fails only the expressions that use it."""
    try:
        return _compiled(expression, variables, False).result
    except ExpressionError:
        return DYN


def compiled(
    expression: str, variables: Iterable[tuple[str, str]] = (), *, patches: bool = False
) -> Program:
    """An expression that may name ``variables``, given with their own; ExpressionError.

    One that ``patches`` can make objects.
    """
    return _compiled(expression, tuple(variables), patches)


def variables_of(spec: Object) -> tuple[tuple[str, str], ...]:
    """The variables of a policy, each with its expression."""
    return tuple((each["name"], each["expression"]) for each in spec.get("variables") or ())
