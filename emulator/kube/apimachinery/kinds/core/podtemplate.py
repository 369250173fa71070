"""PodTemplate (pkg/registry/core/podtemplate)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer, containers_and_images
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    holder = {"spec": {"template": obj.get("template") or {}}}
    labels = format_labels(dig(obj, "template", "metadata", "labels"))
    return [name_of(obj), *containers_and_images(holder), labels]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="PodTemplate",
    plural="podtemplates",
    schema="core.v1.PodTemplate",
    printer=Printer(
        (
            NAME,
            Column("Containers", "Names of each container in the template."),
            Column("Images", "Images referenced by each container in the template."),
            Column("Pod Labels", "The labels for the pod template."),
        ),
        _row,
    ),
    strategy=Strategy(return_deleted_object=True),
)
