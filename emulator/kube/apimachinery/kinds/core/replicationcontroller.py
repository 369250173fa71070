"""ReplicationController (pkg/registry/core/replicationcontroller)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import SELECTOR, labels_at, printer_of
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_template
from podwire.emulator.kube.apimachinery.kinds.statuses import validate_replica_counts
from podwire.emulator.kube.apimachinery.kinds.workload import (
    REPLICA_COLUMNS,
    set_template_defaults,
    validate_not_negative,
    validate_selected_template,
)
from podwire.emulator.kube.apimachinery.objects import dig, set_default, sub
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.scale import SCALE

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    """Selector and labels follow the template."""
    spec = sub(obj, "spec")
    set_template_defaults(spec)
    set_default(spec, "replicas", 1)
    labels = dig(spec, "template", "metadata", "labels")
    if labels:
        if not spec.get("selector"):
            spec["selector"] = dict(labels)
        meta = sub(obj, "metadata")
        if not meta.get("labels"):
            meta["labels"] = dict(labels)


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_not_negative(spec, "replicas", "minReadySeconds")
    if not spec.get("selector"):
        out.append(fe.required("spec.selector"))
    selector = {"matchLabels": spec.get("selector") or {}}
    return out + validate_selected_template({**spec, "selector": selector})


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ReplicationController",
    plural="replicationcontrollers",
    short_names=("rc",),
    categories=ALL,
    subresources=(SCALE, STATUS),
    schema="core.v1.ReplicationController",
    storage="controllers",
    printer=printer_of(*REPLICA_COLUMNS, SELECTOR._replace(cell=labels_at("spec", "selector"))),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise_template,
        has_generation=True,
        orphans_by_default=True,
        selectable_fields=lambda obj: {"status.replicas": dig(obj, "status", "replicas") or 0},
        validate_status=validate_replica_counts,
        zero_values={"status": {"replicas": 0}},
    ),
)
