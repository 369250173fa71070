"""ReplicaSet (pkg/registry/apps/replicaset)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.columns import SELECTOR, printer_of
from podwire.emulator.kube.apimachinery.kinds.labelselector import (
    IMMUTABLE_SELECTOR,
    validate_own_selector,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_template
from podwire.emulator.kube.apimachinery.kinds.statuses import validate_replica_counts
from podwire.emulator.kube.apimachinery.kinds.workload import (
    REPLICA_COLUMNS,
    set_template_defaults,
    validate_not_negative,
    validate_selected_template,
)
from podwire.emulator.kube.apimachinery.objects import set_default, sub
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.scale import SCALE

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_template_defaults(spec)
    set_default(spec, "replicas", 1)


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    return [
        *validate_not_negative(spec, "replicas", "minReadySeconds"),
        *validate_own_selector(spec, "deployment"),
        *validate_selected_template(spec),
    ]


KIND: Final = ResourceType(
    group="apps",
    version="v1",
    kind="ReplicaSet",
    plural="replicasets",
    short_names=("rs",),
    categories=ALL,
    subresources=(SCALE, STATUS),
    schema="apps.v1.ReplicaSet",
    printer=printer_of(*REPLICA_COLUMNS, SELECTOR),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise_template,
        immutable=(IMMUTABLE_SELECTOR,),
        has_generation=True,
        validate_status=validate_replica_counts,
        zero_values={"status": {"replicas": 0}},
    ),
)
