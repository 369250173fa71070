"""ValidatingAdmissionPolicy (pkg/registry/admissionregistration/validatingadmissionpolicy)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import Column
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.conditions import (
    known_variables,
    validate_expression,
    validate_variables,
)
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.policies import (
    policy_printer,
    set_policy_defaults,
    validate_constraints,
)
from podwire.emulator.kube.apimachinery.kinds.statuses import validate_conditions
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_REASONS: Final = ("Forbidden", "Invalid", "RequestEntityTooLarge", "Unauthorized")


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_constraints(spec)
    wrong = validate_variables(items(spec, "variables"), "spec.variables")
    if wrong:
        return out + wrong
    validations, notes = items(spec, "validations"), items(spec, "auditAnnotations")
    if not validations and not notes:
        text = "validations or auditAnnotations must contain at least one item"
        out += [fe.required(f"spec.{key}", text) for key in ("validations", "auditAnnotations")]
    variables = known_variables(spec)
    for i, validation in enumerate(validations):
        out += _validate_one(validation, f"spec.validations[{i}]", variables)
    for i, note in enumerate(notes):
        where = f"spec.auditAnnotations[{i}]"
        text = str(note.get("valueExpression") or "")
        out += validate_expression(text, f"{where}.valueExpression", variables, "")
    return out


def _validate_one(
    validation: Object, where: str, variables: tuple[tuple[str, str], ...]
) -> list[FieldError]:
    text, message = str(validation.get("expression") or ""), str(validation.get("message") or "")
    if not text.strip():
        return [fe.required(f"{where}.expression", "expression is not specified")]
    out = validate_expression(text, f"{where}.expression", variables)
    if message and not message.strip():
        wrong = "message must be non-empty if specified"
        out.append(fe.invalid(f"{where}.message", message, wrong))
    elif "\n" in message.strip():
        out.append(fe.invalid(f"{where}.message", message, "message must not contain line breaks"))
    if validation.get("messageExpression"):
        made = str(validation["messageExpression"])
        out += validate_expression(made, f"{where}.messageExpression", variables, "string")
    out += fe.optional_one_of(f"{where}.reason", validation.get("reason"), _REASONS)
    return out


KIND: Final = ResourceType(
    group="admissionregistration.k8s.io",
    version="v1",
    kind="ValidatingAdmissionPolicy",
    plural="validatingadmissionpolicies",
    namespaced=False,
    categories=("api-extensions",),
    subresources=(STATUS,),
    schema="admissionregistration.v1.ValidatingAdmissionPolicy",
    printer=policy_printer(
        "validations",
        Column(
            "Validations",
            "Validations indicates the number of validation rules defined in this configuration",
            "integer",
        ),
    ),
    strategy=Strategy(
        set_defaults=set_policy_defaults,
        validate=_validate,
        is_programmable=True,
        has_generation=True,
        status_metadata=("generateName",),
        allow_unconditional_update=False,
        validate_status=validate_conditions,
        allows_any_finalizer=True,
    ),
)
