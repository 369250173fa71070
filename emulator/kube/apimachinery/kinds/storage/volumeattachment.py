"""VolumeAttachment (pkg/registry/storage/volumeattachment); only stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    return [
        name_of(obj),
        spec.get("attacher") or "",
        str(dig(spec, "source", "persistentVolumeName") or ""),
        spec.get("nodeName") or "",
        bool(dig(obj, "status", "attached")),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttachment",
    plural="volumeattachments",
    namespaced=False,
    subresources=(STATUS,),
    schema="storage.v1.VolumeAttachment",
    printer=Printer(
        (
            NAME,
            Column("Attacher", "The driver that attaches the volume."),
            Column("PV", "The PersistentVolume to attach."),
            Column("Node", "The node that the volume is attached to."),
            Column("Attached", "Whether the volume is attached.", "boolean"),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        return_deleted_object=True, status_metadata=(), allow_unconditional_update=False
    ),
)
