"""HorizontalPodAutoscalers as autoscaling/v1 has them (pkg/apis/autoscaling/v1/conversion.go).

That version has fields for CPU only.  Everything else is in annotations, so that nothing is lost
when a client writes back what it has read.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.kinds.autoscaling.rules import METRIC_FIELDS
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_CPU_PERCENT: Final = "targetCPUUtilizationPercentage"
_CURRENT_PERCENT: Final = "currentCPUUtilizationPercentage"
_PREFIX: Final = "autoscaling.alpha.kubernetes.io/"
_METRICS: Final = f"{_PREFIX}metrics"
_CURRENT_METRICS: Final = f"{_PREFIX}current-metrics"
_CONDITIONS: Final = f"{_PREFIX}conditions"
_BEHAVIOR: Final = f"{_PREFIX}behavior"
_STATUS: Final = ("observedGeneration", "lastScaleTime", "currentReplicas", "desiredReplicas")
# The names that members of targets and of current values have there.
_TARGETS: Final = {
    "averageUtilization": "targetAverageUtilization",
    "averageValue": "targetAverageValue",
    "value": "targetValue",
}
_CURRENTS: Final = {
    "averageUtilization": "currentAverageUtilization",
    "averageValue": "currentAverageValue",
    "value": "currentValue",
}


def to_newest(obj: Object) -> Object:
    """An object of v1 in v2."""
    out = {**obj, "apiVersion": "autoscaling/v2"}
    notes = dict(dig(obj, "metadata", "annotations") or {})
    kept = {key: value for key, value in notes.items() if not key.startswith(_PREFIX)}
    metadata = {key: value for key, value in obj["metadata"].items() if key != "annotations"}
    out["metadata"] = metadata | ({"annotations": kept} if kept else {})
    spec = dict(obj.get("spec") or {})
    metrics = [_metric(each, "target", _TARGETS) for each in _noted(notes, _METRICS, list)]
    percent = spec.pop(_CPU_PERCENT, None)
    if percent is not None:
        target = {"type": "Utilization", "averageUtilization": percent}
        metrics.append({"type": "Resource", "resource": {"name": "cpu", "target": target}})
    if metrics:
        spec["metrics"] = metrics
    if behavior := _noted(notes, _BEHAVIOR, dict):
        spec["behavior"] = behavior
    out["spec"] = spec
    if "status" in obj:
        status = dict(obj["status"] or {})
        noted = _noted(notes, _CURRENT_METRICS, list)
        found = [_metric(each, "current", _CURRENTS) for each in noted]
        current = status.pop(_CURRENT_PERCENT, None)
        if current is not None and not found:
            use = {"averageUtilization": current}
            found.append({"type": "Resource", "resource": {"name": "cpu", "current": use}})
        if found:
            status["currentMetrics"] = found
        if conditions := _noted(notes, _CONDITIONS, list):
            status["conditions"] = conditions
        out["status"] = status
    return out


def to_first(obj: Object) -> Object:
    """An object of v2 in v1."""
    out = {**obj, "apiVersion": "autoscaling/v1"}
    spec = {k: v for k, v in (obj.get("spec") or {}).items() if k not in ("metrics", "behavior")}
    notes: dict[str, Any] = {_BEHAVIOR: dig(obj, "spec", "behavior")}
    others = []
    for metric in items(obj, "spec", "metrics"):
        percent = _cpu(metric, "target")
        if percent is not None and _CPU_PERCENT not in spec:
            spec[_CPU_PERCENT] = percent
        else:
            others.append(_noted_metric(metric, "target", _TARGETS))
    notes[_METRICS] = others
    out["spec"] = spec
    if "status" in obj:
        status = {k: v for k, v in (obj["status"] or {}).items() if k in _STATUS}
        metrics = items(obj, "status", "currentMetrics")
        for metric in metrics:
            percent = _cpu(metric, "current")
            if percent is not None:
                status[_CURRENT_PERCENT] = percent
        notes[_CURRENT_METRICS] = [_noted_metric(each, "current", _CURRENTS) for each in metrics]
        notes[_CONDITIONS] = items(obj, "status", "conditions")
        out["status"] = status
    texts = {k: json.dumps(v, separators=(",", ":")) for k, v in notes.items() if v}
    if texts:
        annotations = {**(dig(obj, "metadata", "annotations") or {}), **texts}
        out["metadata"] = {**obj["metadata"], "annotations": annotations}
    return out


def _cpu(metric: Any, part: str) -> Any:
    """The utilisation of a CPU resource metric, None for other metrics."""
    if dig(metric, "resource", "name") != "cpu":
        return None
    return dig(metric, "resource", part, "averageUtilization")


def _noted(notes: dict[str, str], key: str, kind: type) -> Any:
    """The value of an annotation; an empty one for what clients have spoilt."""
    try:
        value = json.loads(notes.get(key, "null"))
    except ValueError:
        value = None
    return value if isinstance(value, kind) else kind()


def _noted_metric(metric: Object, part: str, names: dict[str, str]) -> Object:
    """A metric as annotations have it: without a level for targets and for metrics' names."""
    field = METRIC_FIELDS.get(str(metric.get("type")), "")
    source = dict(metric.get(field) or {})
    amounts = source.pop(part, None) or {}
    named = source.pop("metric", None) or {}
    if "describedObject" in source:
        source["target"] = source.pop("describedObject")
    if named.get("name"):
        source["metricName"] = named["name"]
    if named.get("selector"):
        source["selector"] = named["selector"]
    source |= {names[key]: value for key, value in amounts.items() if key in names}
    return {"type": metric.get("type"), field: source}


def _metric(noted: Any, part: str, names: dict[str, str]) -> Object:
    """The opposite of ``_noted_metric``."""
    if not isinstance(noted, dict):
        return {}
    field = METRIC_FIELDS.get(str(noted.get("type")), "")
    source = dict(noted[field]) if isinstance(noted.get(field), dict) else {}
    amounts: Object = {new: source.pop(old) for new, old in names.items() if old in source}
    if part == "target" and amounts:
        first = next(iter(amounts))
        kind = first[0].upper() + first[1:]
        amounts["type"] = "Utilization" if first == "averageUtilization" else kind
    if "target" in source:
        source["describedObject"] = source.pop("target")
    if "metricName" in source:
        named = {"name": source.pop("metricName")}
        if "selector" in source:
            named["selector"] = source.pop("selector")
        source["metric"] = named
    return {"type": noted.get("type"), field: source | {part: amounts}}
