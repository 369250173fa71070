"""MutatingAdmissionPolicyBinding (pkg/registry/admissionregistration)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.kinds.admissionregistration.mutatingadmissionpolicy import (
    older_versions,
    validate_operations,
)
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.policies import (
    BINDING_PRINTER,
    set_binding_defaults,
    validate_binding,
)
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    match = spec.get("matchResources") or {}
    return validate_binding(spec) + validate_operations(match, "spec.matchResources")


KIND: Final = ResourceType(
    group="admissionregistration.k8s.io",
    version="v1",
    kind="MutatingAdmissionPolicyBinding",
    plural="mutatingadmissionpolicybindings",
    namespaced=False,
    categories=("api-extensions",),
    schema="admissionregistration.v1.MutatingAdmissionPolicyBinding",
    printer=BINDING_PRINTER,
    other_versions=older_versions("MutatingAdmissionPolicyBinding"),
    strategy=Strategy(
        set_defaults=set_binding_defaults,
        validate=_validate,
        has_generation=True,
        allow_unconditional_update=False,
        allows_any_finalizer=True,
    ),
)
