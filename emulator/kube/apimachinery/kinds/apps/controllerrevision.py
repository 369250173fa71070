"""ControllerRevision: a former state of a DaemonSet or StatefulSet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, number
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    owner = "<none>"
    for reference in items(obj, "metadata", "ownerReferences"):
        if reference.get("controller"):
            group = str(reference.get("apiVersion", "")).rpartition("/")[0]
            kind = str(reference.get("kind", "")).lower()
            owner = (
                f"{kind}.{group}/{reference.get('name')}"
                if group
                else f"{kind}/{reference.get('name')}"
            )
    return [name_of(obj), owner, obj.get("revision", 0), age_of(obj, now)]


KIND: Final = ResourceType(
    group="apps",
    version="v1",
    kind="ControllerRevision",
    plural="controllerrevisions",
    schema="apps.v1.ControllerRevision",
    printer=Printer(
        (
            NAME,
            Column("Controller", "Controller of the object"),
            number("Revision", "Revision indicates the revision of the state."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        keeps_nulls=True,
        zero_values={"revision": 0},
    ),
)
