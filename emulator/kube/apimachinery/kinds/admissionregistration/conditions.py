"""Validation of expressions, which webhooks and policies have.

Source: k8s.io/kubernetes/pkg/apis/admissionregistration/validation/validation.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import qualified_name
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_MAX_CONDITIONS: Final = 64


def validate_expression(
    text: str,
    field: str,
    variables: Iterable[tuple[str, str]] = (),
    result: str = "bool",
    *,
    patches: bool = False,
) -> list[FieldError]:
    """An expression that may name ``variables`` and has this result.

    One that ``patches`` can make objects.
    """
    # The language is needed by few clusters.
    from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError
    from podwire.emulator.kube.apimachinery.kinds.admissionregistration.expressions import compiled

    if not text.strip():
        return [fe.required(field)]
    try:
        found = str(compiled(text.strip(), variables, patches=patches).result)
    except ExpressionError as error:
        return [fe.invalid(field, text, f"compilation failed: {error}")]
    if result and found != result and (patches or found != "dyn"):
        return [fe.invalid(field, text, f"must evaluate to {result} but got {found}")]
    return []


def validate_match_conditions(conditions: list[Object], field: str) -> list[FieldError]:
    """``matchConditions``."""
    if len(conditions) > _MAX_CONDITIONS:
        return [fe.too_many(field, len(conditions), _MAX_CONDITIONS)]
    out: list[FieldError] = []
    names: list[str] = []
    for i, condition in enumerate(conditions):
        where, name = f"{field}[{i}]", str(condition.get("name") or "")
        out += validate_expression(str(condition.get("expression") or ""), f"{where}.expression")
        if not name:
            out.append(fe.required(f"{where}.name"))
        elif name in names:
            out.append(fe.duplicate(f"{where}.name", name))
        else:
            out += fe.checked(f"{where}.name", name, qualified_name)
        names.append(name)
    return out


def validate_variables(variables: list[Object], field: str) -> list[FieldError]:
    """``variables`` of a policy; each may use those before it."""
    out: list[FieldError] = []
    known: list[tuple[str, str]] = []
    for i, variable in enumerate(variables):
        where, name = f"{field}[{i}]", str(variable.get("name") or "")
        text = str(variable.get("expression") or "")
        if not name:
            out.append(fe.required(f"{where}.name", "name is not specified"))
        elif not (name.isascii() and name.isidentifier()):
            out.append(fe.invalid(f"{where}.name", name, "name is not a valid CEL identifier"))
        elif name in dict(known):
            out.append(fe.duplicate(f"{where}.name", name))
        wrong = validate_expression(text, f"{where}.expression", known, "")
        if not wrong and not out:
            known.append((name, text))
        out += wrong
    return out


def known_variables(spec: Object) -> tuple[tuple[str, str], ...]:
    """The variables of a policy, each with its expression."""
    return tuple((str(v.get("name")), str(v.get("expression"))) for v in items(spec, "variables"))
