"""VolumeAttachment (pkg/registry/storage/volumeattachment); only stored."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttachment",
    plural="volumeattachments",
    namespaced=False,
    subresources=(STATUS,),
    schema="storage.v1.VolumeAttachment",
    printer=printer_of(
        NAME,
        Column(
            "Attacher", "The driver that attaches the volume.", cell=text_at("spec", "attacher")
        ),
        Column(
            "PV",
            "The PersistentVolume to attach.",
            cell=text_at("spec", "source", "persistentVolumeName"),
        ),
        Column(
            "Node", "The node that the volume is attached to.", cell=text_at("spec", "nodeName")
        ),
        Column(
            "Attached",
            "Whether the volume is attached.",
            "boolean",
            cell=lambda obj, _: bool(dig(obj, "status", "attached")),
        ),
        AGE,
    ),
    strategy=Strategy(
        return_deleted_object=True,
        status_metadata=("generateName",),
        allow_unconditional_update=False,
        zero_values={"status": {"attached": False}},
    ),
)
