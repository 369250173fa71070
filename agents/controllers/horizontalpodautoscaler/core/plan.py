"""One evaluation of an autoscaler: its target's replicas, its status and events."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.horizontalpodautoscaler.core.behavior import (
    History,
    limited,
    stabilized,
    tolerance_of,
)
from podwire.agents.controllers.horizontalpodautoscaler.core.measured import (
    Goal,
    MetricError,
    Wish,
    samples_of,
    wish_for,
)
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.apimachinery.quantity import parse
from podwire.emulator.kube.client.meta import format_time

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

_GOT_SCALE: Final = "the HPA controller was able to get the target's current scale"
# Metrics of other programs, which their adapters would serve.
_OTHERS: Final = {
    "Pods": ("pods", "FailedGetPodsMetric", "custom"),
    "Object": ("object", "FailedGetObjectMetric", "custom"),
    "External": ("external", "FailedGetExternalMetric", "external"),
}


class Event(NamedTuple):
    """An event about the autoscaler."""

    type: str
    reason: str
    message: str


class Step(NamedTuple):
    """The new status; with ``replicas`` the target is to be scaled, and ``reason`` explains why."""

    status: Object
    events: tuple[Event, ...] = ()
    replicas: int | None = None
    reason: str = ""


class _Found(NamedTuple):
    wish: Wish
    name: str
    status: Object


class Autoscaler:
    """Decides for one HorizontalPodAutoscaler; remembers what it wished for and did."""

    def __init__(self) -> None:
        self._history = History()

    def no_scale(self, hpa: Object, why: str, now: float) -> Step:
        """The target has no scale that can be read."""
        status = _Status(hpa, now)
        text = f"the HPA controller was unable to get the target's current scale: {why}"
        status.set("AbleToScale", False, "FailedGetScale", text)
        return Step(status.out, (Event("Warning", "FailedGetScale", why),))

    def not_scaled(self, hpa: Object, step: Step, why: str, now: float) -> Step:
        """What a step becomes if its target cannot be scaled."""
        self._history.unchange()
        status = _Status(hpa, now)
        text = f"the HPA controller was unable to update the target scale: {why}"
        status.set("AbleToScale", False, "FailedUpdateScale", text)
        text = f"New size: {step.replicas}; reason: {step.reason}; error: {why}"
        return Step(status.out, (Event("Warning", "FailedRescale", text),))

    def evaluate(
        self,
        hpa: Object,
        scale: Object,
        pods: Sequence[Object],
        metrics: Sequence[Object] | str,
        now: float,
    ) -> Step:
        """The next step; ``metrics`` are the pods' PodMetrics, or why there are none."""
        spec, status = hpa["spec"], _Status(hpa, now)
        current = int((scale.get("spec") or {}).get("replicas") or 0)
        least = 1 if spec.get("minReplicas") is None else int(spec["minReplicas"])
        most = int(spec["maxReplicas"])
        self._history.forget_future(now)
        if not self._history.wishes:
            self._history.wish(current, now)
        status.out["currentReplicas"] = (scale.get("status") or {}).get("replicas") or 0
        status.set("AbleToScale", True, "SucceededGetScale", _GOT_SCALE)
        if not current and least:
            text = "scaling is disabled since the replica count of the target is zero"
            status.set("ScalingActive", False, "ScalingDisabled", text)
            status.out["desiredReplicas"] = 0
            return Step(status.out)
        if current > most:
            return self._rescale(
                status, current, most, "Current number of replicas above Spec.MaxReplicas"
            )
        if current < least:
            return self._rescale(
                status, current, least, "Current number of replicas below Spec.MinReplicas"
            )
        events: list[Event] = []
        best = self._best(hpa, current, pods, metrics, status, events)
        if best is None:
            return Step(status.out, tuple(events))
        wished = stabilized(spec, self._history, current, best.wish.replicas, now)
        if wished != best.wish.replicas:
            is_up = best.wish.replicas >= current
            other, this = ("lower", "lowest") if is_up else ("higher", "highest")
            text = (
                f"recent recommendations were {other} than current one, "
                f"applying the {this} recent recommendation"
            )
            reason = "ScaleUpStabilized" if is_up else "ScaleDownStabilized"
            status.set("AbleToScale", True, reason, text)
        else:
            text = "recommended size matches current size"
            status.set("AbleToScale", True, "ReadyForNewScale", text)
        allowed = limited(spec, self._history, current, wished, now)
        status.set("ScalingLimited", allowed.is_limited, allowed.reason, allowed.message)
        if allowed.replicas == current:
            status.out["desiredReplicas"] = current
            return Step(status.out, tuple(events))
        is_up = best.wish.replicas > current
        reason = f"{best.name} above target" if is_up else "All metrics below target"
        return self._rescale(status, current, allowed.replicas, reason, events)

    def _rescale(
        self, status: _Status, current: int, wanted: int, reason: str, events: Sequence[Event] = ()
    ) -> Step:
        text = f"the HPA controller was able to update the target scale to {wanted}"
        status.set("AbleToScale", True, "SucceededRescale", text)
        status.out["desiredReplicas"] = wanted
        status.out["lastScaleTime"] = format_time(status.now)
        self._history.change(wanted - current, status.now)
        done = Event("Normal", "SuccessfulRescale", f"New size: {wanted}; reason: {reason}")
        return Step(status.out, (*events, done), wanted, reason)

    def _best(
        self,
        hpa: Object,
        current: int,
        pods: Sequence[Object],
        metrics: Sequence[Object] | str,
        status: _Status,
        events: list[Event],
    ) -> _Found | None:
        """The metric that wants most replicas; None if that is unknown."""
        found: list[_Found] = []
        failures: list[tuple[str, str]] = []
        wanted = hpa["spec"].get("metrics") or ()
        for metric in wanted:
            try:
                found.append(_measure(hpa, metric, current, pods, metrics, status.now))
            except _FailedError as failure:
                failures.append((failure.reason, str(failure)))
                events.append(Event("Warning", failure.reason, str(failure)))
        status.out["currentMetrics"] = [each.status for each in found]
        best = max(found, key=lambda each: each.wish.replicas, default=None)
        if best is None or (failures and best.wish.replicas < current):
            reason, why = failures[0]
            text = f"the HPA was unable to compute the replica count: {why}"
            status.set("ScalingActive", False, reason, text)
            count = f"{len(failures)} invalid out of {len(wanted)}"
            text = f"invalid metrics ({count}), first error is: {why}"
            events.append(Event("Warning", "FailedComputeMetricsReplicas", text))
            status.out.setdefault("desiredReplicas", 0)
            return None
        text = f"the HPA was able to successfully calculate a replica count from {best.name}"
        status.set("ScalingActive", True, "ValidMetricFound", text)
        return best


class _FailedError(Exception):
    def __init__(self, reason: str, text: str) -> None:
        super().__init__(text)
        self.reason = reason


def _measure(
    hpa: Object,
    metric: Object,
    current: int,
    pods: Sequence[Object],
    metrics: Sequence[Object] | str,
    now: float,
) -> _Found:
    kind = metric["type"]
    if kind in _OTHERS:
        raise _served_by_others(hpa, metric)
    field = kind[0].lower() + kind[1:]
    source = metric[field]
    name, target = source["name"], source["target"]
    container = source.get("container", "")
    reason = f"FailedGet{kind}Metric"
    words = f"{name} container resource" if container else f"{name} resource"
    percent = target.get("averageUtilization")
    amount = target.get("averageValue")
    if percent is None and amount is None:
        text = "neither a utilization target nor an average value target was set"
        raise _FailedError(reason, f"invalid resource metric source: {text}")
    if amount is not None:
        goal = Goal(name, container, amount=float(parse(amount)))
    else:
        goal = Goal(name, container, percent=int(percent))
        words += " utilization (percentage of request)"
    try:
        if isinstance(metrics, str):
            raise MetricError(f"unable to get metrics for resource {name}: {metrics}")
        tolerance = tolerance_of(hpa["spec"])
        wish = wish_for(goal, current, pods, samples_of(metrics, goal), now, tolerance)
    except MetricError as error:
        what = "usage" if amount is not None else "utilization"
        raise _FailedError(reason, f"failed to get {name} {what}: {error}") from None
    use: Object = {"averageValue": _amount(name, wish.mean)}
    if wish.percent is not None:
        use["averageUtilization"] = wish.percent
    status = {"name": name, "current": use} | ({"container": container} if container else {})
    return _Found(wish, words, {"type": kind, field: status})


def _served_by_others(hpa: Object, metric: Object) -> _FailedError:
    field, reason, group = _OTHERS[metric["type"]]
    source = metric[field]
    name = source["metric"]["name"]
    missing = (
        f"unable to fetch metrics from {group} metrics API: "
        f"no {group} metrics API ({group}.metrics.k8s.io) registered"
    )
    where = ""
    if field == "object":
        described = source["describedObject"]
        where = f" on {described['kind']} {namespace_of(hpa)}/{described['name']}"
    if field == "external":
        name = f"external metric {namespace_of(hpa)}/{name}"
    else:
        name = f"metric {name}"
    return _FailedError(reason, f"unable to get {name}: {missing}{where}")


def _amount(resource: str, value: float) -> str:
    """CPU in millicores, memory in bytes."""
    return f"{math.ceil(value * 1000)}m" if resource == "cpu" else str(math.ceil(value))


class _Status:
    """A status that is being made from the last one."""

    def __init__(self, hpa: Object, now: float) -> None:
        self.now = now
        known = hpa.get("status") or {}
        kept = ("lastScaleTime", "currentMetrics", "currentReplicas", "desiredReplicas")
        self.out: Object = {key: known[key] for key in kept if key in known}
        self.out["conditions"] = list(known.get("conditions") or ())
        if "generation" in hpa["metadata"]:
            self.out["observedGeneration"] = hpa["metadata"]["generation"]

    def set(self, type_: str, state: bool, reason: str, message: str) -> None:
        """Set a condition; its time changes with its status only."""
        status = str(state)
        conditions = self.out["conditions"]
        known = next((c for c in conditions if c["type"] == type_), None)
        same = known is not None and known["status"] == status
        condition = {
            "type": type_,
            "status": status,
            "lastTransitionTime": known["lastTransitionTime"]
            if same and known is not None
            else format_time(self.now),
            "reason": reason,
            "message": message,
        }
        if known is None:
            conditions.append(condition)
        else:
            conditions[conditions.index(known)] = condition
