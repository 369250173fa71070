"""Computes the replicas for one metric from current and target usage."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import phase_of
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.kube.apimachinery.objects import condition_of, dig, items, name_of
from podwire.emulator.kube.apimachinery.policy.quota import charged_amounts
from podwire.emulator.kube.apimachinery.quantity import parse
from podwire.emulator.kube.client.meta import is_deleting, parse_time

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

# A young pod's CPU usage counts only once it is ready (--horizontal-pod-autoscaler-…:
# cpu-initialization-period, initial-readiness-delay).
STARTING_S: Final = 300.0
FIRST_READY_S: Final = 30.0


class MetricError(Exception):
    """Why a metric gives no number of replicas."""


class Goal(NamedTuple):
    """What each pod should use of a resource: a share of its request in percent, or an amount."""

    resource: str
    container: str = ""
    percent: int | None = None
    amount: float = 0.0


class Wish(NamedTuple):
    """Replicas for a metric, the mean use of a pod, and that in percent of its request."""

    replicas: int
    mean: float
    percent: int | None


class Sample(NamedTuple):
    """What a pod has used until ``at`` for ``window_s``."""

    used: float
    at: float
    window_s: float


def samples_of(metrics: Iterable[Object], goal: Goal) -> dict[str, Sample]:
    """What pods use, by their names; without those that lack a container's number."""
    found = {}
    for each in metrics:
        amounts = [
            (container.get("usage") or {}).get(goal.resource)
            for container in each.get("containers") or ()
            if goal.container in ("", container["name"])
        ]
        known = [parse(amount) for amount in amounts if amount is not None]
        if known and len(known) == len(amounts):
            used = float(sum(known))
            window_s = parse_duration_s(each.get("window") or "") or 0.0
            found[name_of(each)] = Sample(used, parse_time(each.get("timestamp")), window_s)
    return found


def request_of(pod: Mapping[str, Any], goal: Goal) -> float:
    """The request of a pod, or of one of its containers; MetricError if there is none."""
    spec = pod["spec"]
    if not goal.container and dig(spec, "resources", "requests"):
        amount = charged_amounts(spec, "requests").get(goal.resource)
        if amount is None:
            text = f"missing pod-level request for {goal.resource} in Pod {name_of(pod)}"
            raise MetricError(text)
        return float(parse(amount))
    sidecars = [c for c in items(spec, "initContainers") if c.get("restartPolicy") == "Always"]
    total = 0.0
    for container in items(spec, "containers") + sidecars:
        if goal.container not in ("", container["name"]):
            continue
        amount = ((container.get("resources") or {}).get("requests") or {}).get(goal.resource)
        if amount is None:
            where = f"container {container['name']} of Pod {name_of(pod)}"
            raise MetricError(f"missing request for {goal.resource} in {where}")
        total += float(parse(amount))
    return total


def wish_for(
    goal: Goal,
    current: int,
    pods: Sequence[Object],
    samples: Mapping[str, Sample],
    now: float,
    tolerance: tuple[float, float],
) -> Wish:
    """How many replicas bring the mean use to the goal; MetricError if that is unknown.

    ``tolerance`` is how far the use may be below and above the goal.
    """
    if not samples:
        text = "no metrics returned from resource metrics API"
        raise MetricError(f"unable to get metrics for resource {goal.resource}: {text}")
    if not pods:
        raise MetricError("no pods returned by selector while calculating replica count")
    ready, unready, missing = _grouped(goal, pods, samples, now)
    requests = {}
    if goal.percent is not None:
        requests = {name_of(pod): request_of(pod, goal) for pod in pods}
    if not ready:
        text = "did not receive metrics for targeted pods (pods might be unready)"
        raise MetricError(text)
    used = {name: samples[name].used for name in ready}
    ratio, percent = _ratio(goal, used, requests)
    mean = sum(used.values()) / len(used)

    def wish(replicas: int) -> Wish:
        return Wish(replicas, mean, percent)

    def is_close(value: float) -> bool:
        return 1.0 - tolerance[0] <= value <= 1.0 + tolerance[1]

    if not missing and not (unready and ratio > 1.0):
        return wish(current if is_close(ratio) else math.ceil(ratio * len(ready)))
    # What is not known must not be the reason for a change, so it is taken against it.
    for name in missing:
        if ratio < 1.0:
            full = goal.amount if goal.percent is None else requests[name]
            used[name] = full * max(1.0, (goal.percent or 0) / 100)
        elif ratio > 1.0:
            used[name] = 0.0
    if ratio > 1.0:
        used |= dict.fromkeys(unready, 0.0)
    careful, _ = _ratio(goal, used, requests)
    replicas = math.ceil(careful * len(used))
    turned = (ratio < 1.0 < careful) or (careful < 1.0 < ratio)
    against = (careful < 1.0 and replicas > current) or (careful > 1.0 and replicas < current)
    return wish(current if is_close(careful) or turned or against else replicas)


def _ratio(
    goal: Goal, used: Mapping[str, float], requests: Mapping[str, float]
) -> tuple[float, int | None]:
    """Use against the goal, and in percent of the requests."""
    total = sum(used.values())
    if goal.percent is None:
        return total / len(used) / goal.amount, None
    requested = sum(requests[name] for name in used)
    if not requested:
        raise MetricError(f"no request for {goal.resource} in any pod")
    percent = int(total * 100 / requested)
    return percent / goal.percent, percent


def _grouped(
    goal: Goal, pods: Sequence[Object], samples: Mapping[str, Sample], now: float
) -> tuple[list[str], list[str], list[str]]:
    """Names of the pods that count, that are not ready, and that have no sample."""
    ready: list[str] = []
    unready: list[str] = []
    missing: list[str] = []
    for pod in pods:
        name = name_of(pod)
        if is_deleting(pod) or phase_of(pod) == "Failed":
            continue
        if phase_of(pod) == "Pending":
            unready.append(name)
        elif name not in samples:
            missing.append(name)
        elif goal.resource == "cpu" and _is_starting(pod, samples[name], now):
            unready.append(name)
        else:
            ready.append(name)
    return ready, unready, missing


def _is_starting(pod: Object, sample: Sample, now: float) -> bool:
    """Whether a pod's usage is from its startup, and so does not reflect its load."""
    condition = condition_of(pod, "Ready")
    start = (pod.get("status") or {}).get("startTime")
    if condition is None or not start:
        return True
    is_unready = condition.get("status") == "False"
    changed = parse_time(condition.get("lastTransitionTime"))
    if parse_time(start) + STARTING_S > now:
        return is_unready or sample.at < changed + sample.window_s
    return is_unready and parse_time(start) + FIRST_READY_S > changed
