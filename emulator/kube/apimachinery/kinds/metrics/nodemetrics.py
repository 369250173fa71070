"""NodeMetrics: what a node uses now."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    usage = obj.get("usage") or {}
    return [name_of(obj), usage.get("cpu"), usage.get("memory"), dig(obj, "window")]


KIND: Final = ResourceType(
    group="metrics.k8s.io",
    version="v1beta1",
    kind="NodeMetrics",
    plural="nodes",
    namespaced=False,
    verbs=("get", "list"),
    printer=Printer(
        (
            NAME,
            Column("cpu", "CPU usage."),
            Column("memory", "Memory usage."),
            Column("Window", "The measurement window."),
        ),
        _row,
    ),
    strategy=Strategy(is_measured=True),
)
