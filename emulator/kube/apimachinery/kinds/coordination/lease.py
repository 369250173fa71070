"""Lease (pkg/registry/coordination/lease)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _validate(obj: Object) -> list[FieldError]:
    seconds = dig(obj, "spec", "leaseDurationSeconds")
    changes = dig(obj, "spec", "leaseTransitions")
    out: list[FieldError] = []
    if seconds is not None and seconds <= 0:
        out.append(fe.invalid("spec.leaseDurationSeconds", seconds, "must be greater than 0"))
    if changes is not None and changes < 0:
        out.append(fe.invalid("spec.leaseTransitions", changes, fe.NEGATIVE))
    return out


KIND: Final = ResourceType(
    group="coordination.k8s.io",
    version="v1",
    kind="Lease",
    plural="leases",
    schema="coordination.v1.Lease",
    printer=printer_of(
        NAME,
        Column("Holder", "holderIdentity of the lease.", cell=text_at("spec", "holderIdentity")),
        AGE,
    ),
    strategy=Strategy(
        validate=_validate,
        allow_create_on_update=True,
        allow_unconditional_update=False,
        zero_values={"spec": {}},
        allows_any_finalizer=True,
    ),
)
