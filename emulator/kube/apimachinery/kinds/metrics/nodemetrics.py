"""NodeMetrics: what a node uses now."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import NAME, Column, printer_of, value_at
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

KIND: Final = ResourceType(
    group="metrics.k8s.io",
    version="v1beta1",
    kind="NodeMetrics",
    plural="nodes",
    namespaced=False,
    verbs=("get", "list"),
    printer=printer_of(
        NAME,
        Column("cpu", "CPU usage.", cell=value_at("usage", "cpu")),
        Column("memory", "Memory usage.", cell=value_at("usage", "memory")),
        Column("Window", "The measurement window.", cell=value_at("window")),
    ),
    strategy=Strategy(is_measured=True),
)
