"""HorizontalPodAutoscaler, stored as v2 (pkg/registry/autoscaling/horizontalpodautoscaler)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    number,
    number_at,
)
from podwire.emulator.kube.apimachinery.kinds.autoscaling.firstversion import to_first, to_newest
from podwire.emulator.kube.apimachinery.kinds.autoscaling.rules import (
    METRIC_FIELDS,
    set_behavior_defaults,
    validate_autoscaler,
)
from podwire.emulator.kube.apimachinery.kinds.statuses import counts
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, set_default, sub
from podwire.emulator.kube.apimachinery.resources import (
    ALL,
    STATUS,
    OtherVersion,
    ResourceType,
    Strategy,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_MAX_METRICS: Final = 2
_OF_RESOURCES: Final = ("resource", "containerResource")


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_default(spec, "minReplicas", 1)
    if not spec.get("metrics"):
        target = {"type": "Utilization", "averageUtilization": 80}
        resource = {"name": "cpu", "target": target}
        spec["metrics"] = [{"type": "Resource", "resource": resource}]
    set_behavior_defaults(spec)


def _row(obj: Object, now: float) -> list[Any]:
    if obj.get("apiVersion") == "autoscaling/v1":
        obj = to_newest(obj)
    spec = obj.get("spec") or {}
    target = spec.get("scaleTargetRef") or {}
    current = items(obj, "status", "currentMetrics")
    metrics = [
        _metric(metric, current[number] if number < len(current) else {})
        for number, metric in enumerate(items(obj, "spec", "metrics"))
    ]
    more = f" + {len(metrics) - _MAX_METRICS} more..." if len(metrics) > _MAX_METRICS else ""
    least = spec.get("minReplicas")
    return [
        name_of(obj),
        f"{target.get('kind', '')}/{target.get('name', '')}",
        ", ".join(metrics[:_MAX_METRICS]) + more or "<none>",
        "<unset>" if least is None else str(least),
        spec.get("maxReplicas", 0),
        number_at(obj, "status", "currentReplicas"),
        age_of(obj, now),
    ]


def _metric(metric: Object, current: Object) -> str:
    """One metric of an autoscaler: what is and what should be (formatHPAMetrics)."""
    field = METRIC_FIELDS.get(str(metric.get("type")))
    if field is None:
        return "<unknown type>"
    target = dig(metric, field, "target") or {}
    now = dig(current, field, "current") or {}
    name = f"{dig(metric, field, 'name')}: " if field in _OF_RESOURCES else ""
    if target.get("averageValue") is not None:
        average = "" if field in (*_OF_RESOURCES, "pods") else " (avg)"
        return f"{name}{now.get('averageValue', '<unknown>')}/{target['averageValue']}{average}"
    if not name:
        return f"{now.get('value', '<unknown>')}/{target.get('value', '<unknown>')}"
    shares = (now.get("averageUtilization"), target.get("averageUtilization"))
    is_, wanted = (None if share is None else f"{share}%" for share in shares)
    return f"{name}{is_ or '<unknown>'}/{wanted or '<auto>'}"


KIND: Final = ResourceType(
    group="autoscaling",
    version="v2",
    kind="HorizontalPodAutoscaler",
    plural="horizontalpodautoscalers",
    short_names=("hpa",),
    categories=ALL,
    subresources=(STATUS,),
    schema="autoscaling.v2.HorizontalPodAutoscaler",
    printer=Printer(
        (
            NAME,
            Column("Reference", "The object whose replicas are scaled."),
            Column("Targets", "The metrics used to calculate the desired replica count."),
            Column("MinPods", "The lower limit of replicas."),
            number("MaxPods", "The upper limit of replicas."),
            number("Replicas", "The current number of replicas."),
            AGE,
        ),
        _row,
    ),
    other_versions=(
        OtherVersion("v1", "autoscaling.v1.HorizontalPodAutoscaler", to_newest, to_first),
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=lambda obj: validate_autoscaler(to_newest(obj).get("spec") or {}),
        validate_status=counts("currentReplicas", "desiredReplicas"),
    ),
)
