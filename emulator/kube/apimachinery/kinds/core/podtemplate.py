"""PodTemplate (pkg/registry/core/podtemplate)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import (
    NAME,
    Column,
    labels_at,
    printer_of,
    template_columns,
)
from podwire.emulator.kube.apimachinery.kinds.workload import set_template_defaults
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="PodTemplate",
    plural="podtemplates",
    schema="core.v1.PodTemplate",
    printer=printer_of(
        NAME,
        *template_columns("template", priority=0),
        Column(
            "Pod Labels",
            "The labels for the pod template.",
            cell=labels_at("template", "metadata", "labels"),
        ),
    ),
    strategy=Strategy(
        return_deleted_object=True,
        set_defaults=set_template_defaults,
        has_generation=True,
    ),
)
