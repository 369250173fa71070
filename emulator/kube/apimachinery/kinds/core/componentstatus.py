"""ComponentStatus: the health of the control plane's components, checked on each request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    found: Object = next(iter(items(obj, "conditions")), {})
    status = "Healthy" if found.get("status") == "True" else "Unhealthy"
    return [name_of(obj), status, found.get("message", ""), found.get("error", "")]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ComponentStatus",
    plural="componentstatuses",
    namespaced=False,
    verbs=("get", "list"),
    short_names=("cs",),
    printer=Printer(
        (
            NAME,
            Column("Status", "Status of the component conditions"),
            Column("Message", "Message of the component conditions"),
            Column("Error", "Error of the component conditions"),
        ),
        _row,
    ),
    strategy=Strategy(is_measured=True),
)
