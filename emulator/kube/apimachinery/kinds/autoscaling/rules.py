"""Defaults and validation of an autoscaler's spec (pkg/apis/autoscaling)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.objects import dig, items, set_default, sub
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# The kinds of metrics, and the member that each has.
METRIC_FIELDS: Final = {
    "Resource": "resource",
    "ContainerResource": "containerResource",
    "Pods": "pods",
    "Object": "object",
    "External": "external",
}
_TARGETS: Final = ("Utilization", "Value", "AverageValue")
_SELECTS: Final = ("Disabled", "Max", "Min")
_POLICIES: Final = ("Percent", "Pods")
_MAX_WINDOW_S: Final = 3600
_MAX_PERIOD_S: Final = 1800


def set_behavior_defaults(spec: Object) -> None:
    """Complete ``behavior`` in place, if there is one."""
    behavior = spec.get("behavior")
    if not isinstance(behavior, dict):
        return
    by_share = {"type": "Percent", "value": 100, "periodSeconds": 15}
    by_number = {"type": "Pods", "value": 4, "periodSeconds": 15}
    up, down = sub(behavior, "scaleUp"), sub(behavior, "scaleDown")
    set_default(up, "stabilizationWindowSeconds", 0)
    set_default(up, "policies", [by_number, by_share])
    set_default(down, "policies", [by_share])
    set_default(up, "selectPolicy", "Max")
    set_default(down, "selectPolicy", "Max")


def validate_autoscaler(spec: Object) -> list[FieldError]:
    """The spec of an autoscaler in its newest version."""
    out: list[FieldError] = []
    least, most = spec.get("minReplicas"), spec.get("maxReplicas") or 0
    if least is not None and least < 1:
        out.append(fe.invalid("spec.minReplicas", least, "must be greater than or equal to 1"))
    if most < 1:
        out.append(fe.invalid("spec.maxReplicas", most, "must be greater than 0"))
    if least is not None and most < least:
        text = "must be greater than or equal to `minReplicas`"
        out.append(fe.invalid("spec.maxReplicas", most, text))
    out += [
        fe.required(f"spec.scaleTargetRef.{field}")
        for field in ("kind", "name")
        if not dig(spec, "scaleTargetRef", field)
    ]
    for number, metric in enumerate(items(spec, "metrics")):
        out += _validate_metric(metric, f"spec.metrics[{number}]")
    for direction in ("scaleUp", "scaleDown"):
        rules = dig(spec, "behavior", direction)
        if rules is not None:
            out += _validate_rules(rules, f"spec.behavior.{direction}")
    return out


def _validate_metric(metric: Object, where: str) -> list[FieldError]:
    kind = metric.get("type")
    field = METRIC_FIELDS.get(str(kind))
    if not kind:
        return [fe.required(f"{where}.type", "must specify a metric source type")]
    if field is None:
        return [fe.not_supported(f"{where}.type", kind, tuple(sorted(METRIC_FIELDS)))]
    source = metric.get(field)
    if not isinstance(source, dict):
        text = "must populate information for the given metric source"
        return [fe.required(f"{where}.{field}", text)]
    where = f"{where}.{field}"
    out: list[FieldError] = []
    is_resource = field in ("resource", "containerResource")
    if is_resource and not source.get("name"):
        out.append(fe.required(f"{where}.name", "must specify a resource name"))
    if field == "containerResource" and not source.get("container"):
        out.append(fe.required(f"{where}.container", "must specify a container"))
    if not is_resource and not dig(source, "metric", "name"):
        out.append(fe.required(f"{where}.metric.name", "must specify a metric name"))
    if field == "object" and not dig(source, "describedObject", "name"):
        out.append(fe.required(f"{where}.describedObject.name"))
    return out + _validate_target(source.get("target") or {}, f"{where}.target", is_resource)


def _validate_target(target: Object, where: str, is_resource: bool) -> list[FieldError]:
    out: list[FieldError] = []
    kind = target.get("type")
    if not kind:
        out.append(fe.required(f"{where}.type", "must specify a metric target type"))
    elif kind not in _TARGETS:
        text = "must be either Utilization, Value, or AverageValue"
        out.append(fe.invalid(f"{where}.type", kind, text))
    out += [
        fe.invalid(f"{where}.{field}", target[field], "must be positive")
        for field in ("value", "averageValue")
        if target.get(field) is not None and not _is_positive(target[field])
    ]
    percent = target.get("averageUtilization")
    if percent is not None and percent < 1:
        out.append(fe.invalid(f"{where}.averageUtilization", percent, "must be greater than 0"))
    if is_resource:
        amounts = (percent, target.get("averageValue"))
        if amounts == (None, None):
            text = "must specify either a target raw value or a target utilization"
            out.append(fe.required(f"{where}.averageUtilization", text))
        elif None not in amounts:
            text = "may not set both a target raw value and a target utilization"
            out.append(fe.forbidden(f"{where}.averageValue", text))
    elif target.get("value") is None and target.get("averageValue") is None:
        text = "must set either a target value or a per-pod target"
        out.append(fe.required(f"{where}.averageValue", text))
    return out


def _is_positive(amount: Any) -> bool:
    try:
        return parse(amount) > 0
    except UsageError:
        return False


def _validate_rules(rules: Object, where: str) -> list[FieldError]:
    out: list[FieldError] = []
    window = rules.get("stabilizationWindowSeconds")
    if window is not None:
        out += _within(window, f"{where}.stabilizationWindowSeconds", 0, _MAX_WINDOW_S)
    out += fe.optional_one_of(f"{where}.selectPolicy", rules.get("selectPolicy"), _SELECTS)
    if not items(rules, "policies"):
        out.append(fe.required(f"{where}.policies", "must specify at least one Policy"))
    for number, policy in enumerate(items(rules, "policies")):
        place = f"{where}.policies[{number}]"
        if policy.get("type") not in _POLICIES:
            out.append(fe.not_supported(f"{place}.type", policy.get("type") or "", _POLICIES))
        value = policy.get("value") or 0
        if value < 1:
            out.append(fe.invalid(f"{place}.value", value, "must be greater than zero"))
        period = policy.get("periodSeconds") or 0
        out += _within(period, f"{place}.periodSeconds", 1, _MAX_PERIOD_S)
    return out


def _within(value: int, where: str, least: int, most: int) -> list[FieldError]:
    if value < least:
        words = "greater than zero" if least else "greater than or equal to zero"
        return [fe.invalid(where, value, f"must be {words}")]
    if value > most:
        return [fe.invalid(where, value, f"must be less than or equal to {most}")]
    return []
