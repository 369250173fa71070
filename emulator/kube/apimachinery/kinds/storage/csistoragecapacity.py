"""CSIStorageCapacity (pkg/registry/storage/csistoragecapacity); only stored."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="CSIStorageCapacity",
    plural="csistoragecapacities",
    schema="storage.v1.CSIStorageCapacity",
    printer=printer_of(
        NAME,
        Column(
            "StorageClassName",
            "The StorageClass that the capacity applies to.",
            cell=text_at("storageClassName"),
        ),
        Column("Capacity", "The available capacity.", cell=text_at("capacity")),
        AGE,
    ),
    strategy=Strategy(return_deleted_object=False, allow_unconditional_update=False),
)
