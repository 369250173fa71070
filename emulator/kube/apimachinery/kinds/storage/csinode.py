"""CSINode (pkg/registry/storage/csinode); only stored."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, count_at, number, printer_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="CSINode",
    plural="csinodes",
    namespaced=False,
    schema="storage.v1.CSINode",
    printer=printer_of(
        NAME,
        number("Drivers", "The number of CSI drivers on the node.", count_at("spec", "drivers")),
        AGE,
    ),
    strategy=Strategy(return_deleted_object=True, allow_unconditional_update=False),
)
