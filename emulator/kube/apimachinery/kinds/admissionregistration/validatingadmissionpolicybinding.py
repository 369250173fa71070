"""ValidatingAdmissionPolicyBinding (pkg/registry/admissionregistration)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.policies import (
    BINDING_PRINTER,
    set_binding_defaults,
    validate_binding,
)
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_ACTIONS: Final = ("Audit", "Deny", "Warn")


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_binding(spec)
    actions = items(spec, "validationActions")
    where = "spec.validationActions"
    if not actions:
        out.append(fe.required(where, "at least one validation action is required"))
    for i, action in enumerate(actions):
        if action not in _ACTIONS:
            out.append(fe.not_supported(f"{where}[{i}]", action, _ACTIONS))
        elif action in actions[:i]:
            out.append(fe.duplicate(f"{where}[{i}]", action))
    if {"Deny", "Warn"} <= {*actions}:
        text = (
            "must not contain both Deny and Warn (repeating the same validation failure "
            "information in the API response and headers serves no purpose)"
        )
        out.append(fe.invalid(where, fe.Text(string_list(actions)), text))
    return out


KIND: Final = ResourceType(
    group="admissionregistration.k8s.io",
    version="v1",
    kind="ValidatingAdmissionPolicyBinding",
    plural="validatingadmissionpolicybindings",
    namespaced=False,
    categories=("api-extensions",),
    schema="admissionregistration.v1.ValidatingAdmissionPolicyBinding",
    printer=BINDING_PRINTER,
    strategy=Strategy(
        set_defaults=set_binding_defaults,
        validate=_validate,
        has_generation=True,
        allow_unconditional_update=False,
        allows_any_finalizer=True,
    ),
)
