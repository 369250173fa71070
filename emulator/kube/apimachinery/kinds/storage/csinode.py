"""CSINode (pkg/registry/storage/csinode); only stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    return [name_of(obj), len(items(obj, "spec", "drivers")), age_of(obj, now)]


KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="CSINode",
    plural="csinodes",
    namespaced=False,
    schema="storage.v1.CSINode",
    printer=Printer(
        (NAME, Column("Drivers", "The number of CSI drivers on the node.", "integer"), AGE),
        _row,
    ),
    strategy=Strategy(return_deleted_object=True, allow_unconditional_update=False),
)
