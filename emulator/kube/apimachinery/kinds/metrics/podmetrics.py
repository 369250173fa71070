"""PodMetrics: what the containers of a pod use now."""

from __future__ import annotations

from fractions import Fraction
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.apimachinery.quantity import parse, written
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    def total(resource: str, like: str) -> str:
        used = [dig(container, "usage", resource) for container in items(obj, "containers")]
        return written(sum(map(parse, used), Fraction(0)), like)

    return [name_of(obj), total("cpu", "1n"), total("memory", "1Ki"), dig(obj, "window")]


KIND: Final = ResourceType(
    group="metrics.k8s.io",
    version="v1beta1",
    kind="PodMetrics",
    plural="pods",
    verbs=("get", "list"),
    printer=Printer(
        (
            NAME,
            Column("cpu", "CPU usage of all containers."),
            Column("memory", "Memory usage of all containers."),
            Column("Window", "The measurement window."),
        ),
        _row,
    ),
    strategy=Strategy(is_measured=True),
)
