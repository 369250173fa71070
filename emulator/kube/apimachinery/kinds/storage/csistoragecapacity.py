"""CSIStorageCapacity (pkg/registry/storage/csistoragecapacity); only stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    return [
        name_of(obj),
        obj.get("storageClassName") or "",
        str(obj.get("capacity") or ""),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="CSIStorageCapacity",
    plural="csistoragecapacities",
    schema="storage.v1.CSIStorageCapacity",
    printer=Printer(
        (
            NAME,
            Column("StorageClassName", "The StorageClass that the capacity applies to."),
            Column("Capacity", "The available capacity."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(return_deleted_object=False, allow_unconditional_update=False),
)
