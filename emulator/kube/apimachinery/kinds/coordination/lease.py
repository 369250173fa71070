"""Lease (pkg/registry/coordination/lease)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of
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


def _row(obj: Object, now: float) -> list[Any]:
    return [name_of(obj), str(dig(obj, "spec", "holderIdentity") or ""), age_of(obj, now)]


KIND: Final = ResourceType(
    group="coordination.k8s.io",
    version="v1",
    kind="Lease",
    plural="leases",
    schema="coordination.v1.Lease",
    printer=Printer((NAME, Column("Holder", "holderIdentity of the lease."), AGE), _row),
    strategy=Strategy(
        validate=_validate, allow_create_on_update=True, allow_unconditional_update=False
    ),
)
