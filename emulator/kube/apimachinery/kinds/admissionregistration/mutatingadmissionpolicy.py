"""MutatingAdmissionPolicy (pkg/registry/admissionregistration/mutatingadmissionpolicy)."""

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
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.resources import OtherVersion, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Each type of a patch: the field that has it, the type of its expression.
PATCHES: Final = {
    "ApplyConfiguration": ("applyConfiguration", "Object"),
    "JSONPatch": ("jsonPatch", "list(JSONPatch)"),
}
_OPERATIONS: Final = ("*", "CONNECT", "CREATE", "UPDATE")
_REINVOCATIONS: Final = ("IfNeeded", "Never")


def older_versions(kind: str) -> tuple[OtherVersion, ...]:
    """The versions that differ in their name only."""

    def other(version: str) -> OtherVersion:
        group = "admissionregistration.k8s.io"
        return OtherVersion(
            version,
            f"admissionregistration.{version}.{kind}",
            lambda obj: {**obj, "apiVersion": f"{group}/v1"},
            lambda obj: {**obj, "apiVersion": f"{group}/{version}"},
        )

    return other("v1beta1"), other("v1alpha1")


def validate_operations(match: Object, field: str) -> list[FieldError]:
    """Reject unknown operations, and DELETE, which has no object to mutate."""
    return [
        fe.not_supported(f"{field}.resourceRules.operations", operation, _OPERATIONS)
        for rule in items(match, "resourceRules")
        for operation in items(rule, "operations")
        if operation not in _OPERATIONS
    ]


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_constraints(spec)
    out += validate_operations(spec.get("matchConstraints") or {}, "spec.matchConstraints")
    wrong = validate_variables(items(spec, "variables"), "spec.variables")
    out += wrong
    mutations = items(spec, "mutations")
    if not mutations:
        out.append(fe.required("spec.mutations", "mutations must contain at least one item"))
    # Without its variables an expression makes no sense.
    variables = None if wrong else known_variables(spec)
    for i, mutation in enumerate(mutations):
        out += _validate_mutation(mutation, f"spec.mutations[{i}]", variables)
    policy = spec.get("reinvocationPolicy")
    out += fe.required_one_of("spec.reinvocationPolicy", policy, _REINVOCATIONS)
    return out


def _validate_mutation(
    mutation: Object, where: str, variables: tuple[tuple[str, str], ...] | None
) -> list[FieldError]:
    kind = mutation.get("patchType")
    if not kind:
        return [fe.required(f"{where}.patchType")]
    if kind not in PATCHES:
        return [fe.not_supported(f"{where}.patchType", kind, tuple(PATCHES))]
    out: list[FieldError] = []
    for each, (field, result) in PATCHES.items():
        given, place = mutation.get(field), f"{where}.{field}"
        if each != kind:
            if given is not None:
                text = f"must not be specified when patchType is {kind}"
                out.append(fe.invalid(place, f"{{{field}}}", text))
        elif given is None:
            out.append(fe.required(place, f"must be specified when patchType is {kind}"))
        elif variables is not None:
            text = str(given.get("expression") or "")
            out += validate_expression(text, f"{place}.expression", variables, result, patches=True)
    return out


KIND: Final = ResourceType(
    group="admissionregistration.k8s.io",
    version="v1",
    kind="MutatingAdmissionPolicy",
    plural="mutatingadmissionpolicies",
    namespaced=False,
    categories=("api-extensions",),
    schema="admissionregistration.v1.MutatingAdmissionPolicy",
    printer=policy_printer(
        "mutations",
        Column(
            "Mutations",
            "Mutation indicates the number of mutations rules defined in this configuration",
            "integer",
        ),
    ),
    other_versions=older_versions("MutatingAdmissionPolicy"),
    strategy=Strategy(
        set_defaults=set_policy_defaults,
        validate=_validate,
        is_programmable=True,
        has_generation=True,
        allow_unconditional_update=False,
        allows_any_finalizer=True,
    ),
)
