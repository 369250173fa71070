"""An autoscaler follows the load of its pods, within its rate limits and without flapping."""

from __future__ import annotations

import itertools
import random
from functools import partial
from typing import Any

import pytest

from podwire.agents.controllers.horizontalpodautoscaler.core.behavior import (
    History,
    limited,
    stabilized,
)
from podwire.agents.controllers.horizontalpodautoscaler.core.measured import (
    Goal,
    MetricError,
    Sample,
    wish_for,
)
from podwire.agents.controllers.horizontalpodautoscaler.core.plan import Autoscaler, Step
from podwire.emulator.kube.client.meta import format_time
from tests.support.builders import running_pod

Object = dict[str, Any]
NOW = 1_700_000_000.0
HALF = Goal("cpu", percent=50)
NORMAL = (0.1, 0.1)


LONG_AGO = format_time(NOW - 3600)
replica = partial(running_pod, cpu="200m", since=LONG_AGO, status={"startTime": LONG_AGO})


def used(**cores: float) -> dict[str, Sample]:
    return {name: Sample(value, NOW, 10) for name, value in cores.items()}


def replicas(pods: list[Object], current: int, **cores: float) -> int:
    return wish_for(HALF, current, pods, used(**cores), NOW, NORMAL).replicas


def test_replicas_follow_the_use_of_ready_pods() -> None:
    assert replicas([replica("a")], 1, a=0.5) == 5
    assert replicas([replica("a"), replica("b")], 2, a=0.1, b=0.1) == 2
    assert replicas([replica("a"), replica("b")], 2, a=0.11, b=0.1) == 2, "within the tolerance"
    assert replicas([replica("a"), replica("b")], 2, a=0.02, b=0.02) == 1


def test_missing_metrics_are_treated_conservatively() -> None:
    three = [replica("a"), replica("b"), replica("c")]
    assert replicas(three, 3, a=0.02, b=0.02) == 3, "the third may be busy"
    assert replicas(three, 3, a=0.2, b=0.2) == 4, "the third may be idle"
    starting = [replica("a"), replica("b", phase="Pending"), replica("c", phase="Pending")]
    assert replicas(starting, 3, a=0.3) == 3, "two more come already"
    with pytest.raises(MetricError, match="missing request for cpu in container main of Pod a"):
        replicas([replica("a", cpu="")], 1, a=0.1)


def test_a_young_pod_counts_once_it_has_been_ready_for_a_while() -> None:
    young = replica("a")
    young["status"]["startTime"] = format_time(NOW - 20)
    young["status"]["conditions"][0]["lastTransitionTime"] = format_time(NOW - 5)
    with pytest.raises(MetricError, match="pods might be unready"):
        replicas([young], 1, a=1.0)
    assert replicas([young, replica("b")], 2, a=1.0, b=0.1) == 2


def test_rates_and_windows() -> None:
    pods = {"type": "Pods", "value": 2, "periodSeconds": 60}
    rules = {"policies": [pods], "stabilizationWindowSeconds": 30}
    spec: Object = {"maxReplicas": 20, "behavior": {"scaleUp": rules, "scaleDown": rules}}
    history = History()
    assert limited(spec, history, 3, 9, NOW)[:2] == (5, "ScaleUpLimit")
    history.change(2, NOW)
    assert limited(spec, history, 5, 9, NOW + 30).replicas == 5
    assert limited(spec, history, 5, 9, NOW + 61).replicas == 7
    assert limited(spec, history, 5, 1, NOW + 61)[:2] == (3, "ScaleDownLimit")
    assert [stabilized(spec, history, 5, wish, NOW + t) for t, wish in enumerate((9, 6, 8))] == [
        9, 6, 6,
    ]  # fmt: skip
    assert stabilized(spec, history, 7, 2, NOW + 5) == 7
    assert stabilized(spec, history, 7, 2, NOW + 40) == 2
    spec["behavior"]["scaleDown"] = {"selectPolicy": "Disabled"}
    assert limited(spec, history, 5, 1, NOW + 500).replicas == 5


class LoadedPods:
    """Pods that share a load."""

    def __init__(self, **spec: Any) -> None:
        self.autoscaler = Autoscaler()
        target = {"type": "Utilization", "averageUtilization": 50}
        metric = {"type": "Resource", "resource": {"name": "cpu", "target": target}}
        self.hpa: Object = {
            "metadata": {"name": "web", "namespace": "default"},
            "spec": {"minReplicas": 1, "maxReplicas": 10, "metrics": [metric], **spec},
        }
        self.replicas = 1
        self.now = NOW
        self.reasons: list[str] = []

    def step(self, load: float, after_s: float = 15) -> Step:
        self.now += after_s
        names = [f"p{number}" for number in range(self.replicas)]
        usage = {"cpu": f"{int(load / self.replicas * 1e9)}n"} if self.replicas else {}
        metrics = [
            {
                "metadata": {"name": name},
                "timestamp": format_time(self.now),
                "window": "10s",
                "containers": [{"name": "main", "usage": usage}],
            }
            for name in names
        ]
        scale = {"spec": {"replicas": self.replicas}, "status": {"replicas": self.replicas}}
        step = self.autoscaler.evaluate(self.hpa, scale, [*map(replica, names)], metrics, self.now)
        self.hpa["status"] = step.status
        self.reasons += [event.reason for event in step.events]
        if step.replicas is not None:
            self.replicas = step.replicas
        return step

    def condition(self, type_: str) -> tuple[str, str]:
        found = next(c for c in self.hpa["status"]["conditions"] if c["type"] == type_)
        return found["status"], found["reason"]


def test_the_walkthrough_of_the_documentation() -> None:
    world = LoadedPods()
    assert world.step(0.0).replicas is None
    up = world.step(0.5)
    assert (up.replicas, world.condition("ScalingLimited")) == (4, ("True", "ScaleUpLimit"))
    assert up.events[0].message == (
        "New size: 4; reason: cpu resource utilization (percentage of request) above target"
    )
    assert world.step(0.5).replicas == 5
    assert world.step(0.5).replicas is None
    assert world.condition("AbleToScale") == ("True", "ReadyForNewScale")
    (metric,) = world.hpa["status"]["currentMetrics"]
    assert metric["resource"]["current"] == {"averageUtilization": 50, "averageValue": "100m"}
    assert world.step(0.0).replicas is None
    assert world.condition("AbleToScale") == ("True", "ScaleDownStabilized")
    down = world.step(0.0, 300)
    assert (down.replicas, down.events[0].message) == (
        1, "New size: 1; reason: All metrics below target",
    )  # fmt: skip
    assert world.reasons == ["SuccessfulRescale"] * 3


def test_limits_come_before_metrics() -> None:
    world = LoadedPods(minReplicas=2, maxReplicas=3)
    assert world.step(9).events[0].message == (
        "New size: 2; reason: Current number of replicas below Spec.MinReplicas"
    )
    assert world.step(9).replicas == 3
    assert world.condition("ScalingLimited") == ("True", "TooManyReplicas")
    world.replicas = 0
    assert world.step(9).replicas is None
    assert world.condition("ScalingActive") == ("False", "ScalingDisabled")


def test_a_failed_scale_update_is_retried() -> None:
    world = LoadedPods()
    world.step(0.1)
    step = world.step(0.5)
    failed = world.autoscaler.not_scaled(world.hpa, step, "over the quota", world.now)
    world.replicas, world.hpa["status"] = 1, failed.status
    assert world.condition("AbleToScale") == ("False", "FailedUpdateScale")
    assert failed.events[0].reason == "FailedRescale"
    assert world.step(0.5).replicas == 4


def test_unavailable_metrics_deactivate_scaling() -> None:
    requests = {"metric": {"name": "requests"}, "target": {"type": "AverageValue"}}
    world = LoadedPods(metrics=[{"type": "Pods", "pods": requests}])
    world.step(1)
    assert world.reasons == ["FailedGetPodsMetric", "FailedComputeMetricsReplicas"]
    assert world.condition("ScalingActive") == ("False", "FailedGetPodsMetric")


def test_any_load_is_eventually_served_without_flapping() -> None:
    rng = random.Random(9)
    for most in (2, 5, 12, 30):
        world = LoadedPods(maxReplicas=most)
        for load in (rng.uniform(2, 4), rng.uniform(0, 1), 0.0, rng.uniform(0, 2)):
            sizes = []
            for _ in range(15):
                world.step(load, after_s=60)
                sizes.append(world.replicas)
                assert 1 <= world.replicas <= world.hpa["spec"]["maxReplicas"]
            changes = [b - a for a, b in itertools.pairwise(sizes) if a != b]
            assert all(c > 0 for c in changes) or all(c < 0 for c in changes)
            share = load / world.replicas / 0.2
            assert share <= 0.56 or world.replicas == world.hpa["spec"]["maxReplicas"]


def test_a_clock_that_is_set_back_does_not_prolong_the_stabilization() -> None:
    history, earlier = History(), NOW - 8 * 3600
    history.wish(9, NOW)
    history.forget_future(earlier)
    assert stabilized({"maxReplicas": 20}, history, 9, 2, earlier) == 2
