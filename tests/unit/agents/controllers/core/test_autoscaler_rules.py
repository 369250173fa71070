"""The algorithm of the HorizontalPodAutoscaler, and the status that explains its decisions."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.horizontalpodautoscaler.core.behavior import (
    History,
    limited,
    stabilized,
    tolerance_of,
)
from podwire.agents.controllers.horizontalpodautoscaler.core.measured import (
    Goal,
    MetricError,
    Sample,
    Wish,
    request_of,
    samples_of,
    wish_for,
)
from podwire.agents.controllers.horizontalpodautoscaler.core.plan import Autoscaler, Step
from tests.support.cluster.controller_values import NOW, Object, condition, obj, pod, stamp

AMOUNT = Goal("cpu", amount=4)
CONTAINERS = [
    {"name": "app", "resources": {"requests": {"cpu": "6"}}},
    {"name": "proxy", "resources": {"requests": {"cpu": "2"}}},
]


def worker(name: str, *, started: float = -900, **fields: Any) -> Object:
    """Return a pod that requests eight CPUs."""
    status = {"startTime": stamp(started)}
    return pod(name, spec={"containers": CONTAINERS}, status=status, **fields)


def wish(*uses: float | str, current: int | None = None, goal: Goal = AMOUNT) -> Wish:
    """Return the wish for pods with these uses; a pod can also be "missing" or "unready"."""
    pods, samples = [], {}
    for number, use in enumerate(uses):
        pods.append(worker(str(number), phase="Pending" if use == "unready" else "Running"))
        if not isinstance(use, str):
            samples[str(number)] = Sample(use, NOW, 15)
    return wish_for(goal, current or len(pods), pods, samples, NOW, tolerance=(0.125, 0.25))


@pytest.mark.parametrize(
    ("uses", "current", "replicas"),
    [
        pytest.param([5] * 8, 8, 8, id="at the upper tolerance"),
        pytest.param([5.5] * 8, 8, 11, id="above it"),
        pytest.param([3.5] * 8, 8, 8, id="at the lower tolerance"),
        pytest.param([3] * 8, 8, 6, id="below it"),
        pytest.param([8, 8], 9, 4, id="only the ready pods are multiplied"),
        pytest.param([0.5, 0.5, 0.5, "unready"], 4, 1, id="down: unready pods are ignored"),
        pytest.param([6, 6, "unready"], 5, 5, id="up: unready pods use nothing"),
        pytest.param([6, 6, "missing"], 5, 5, id="up: missing pods use nothing"),
        pytest.param([16, "missing", "unready"], 3, 4, id="up in spite of both"),
        pytest.param([2, 2, "missing", "missing", "unready"], 5, 3, id="down: missing use all"),
        pytest.param([8, "missing", "missing", "missing"], 4, 4, id="the direction would turn"),
        pytest.param([16, 16, "missing"], 9, 9, id="up must not remove pods"),
        pytest.param([1, 1, 1, 1, "missing"], 1, 1, id="down must not add pods"),
        pytest.param([4, "missing", "unready"], 3, 3, id="at the goal"),
    ],
)
def test_replicas_are_the_use_divided_by_the_goal_and_unknown_pods_resist_a_change(
    uses: list[float | str], current: int, replicas: int
) -> None:
    assert wish(*uses, current=current).replicas == replicas


def test_a_utilization_is_a_whole_percentage_of_the_requests() -> None:
    assert wish(7, 7, goal=Goal("cpu", percent=50)) == Wish(replicas=4, mean=7, percent=87)
    assert wish(6, goal=Goal("cpu", "app", percent=50)) == Wish(replicas=2, mean=6, percent=100)
    assert wish(3, 5) == Wish(replicas=2, mean=4, percent=None)


def test_a_missing_pod_uses_its_request_or_the_goal_if_that_is_higher() -> None:
    idle = [0] * 7
    assert wish(*idle, "missing", goal=Goal("cpu", percent=25)).replicas == 4
    assert wish(*idle[:6], "missing", "missing", goal=Goal("cpu", percent=400)).replicas == 2
    assert wish(0, "missing", current=9, goal=Goal("cpu", percent=25)).replicas == 9


def counts(candidate: Object, resource: str = "cpu") -> bool:
    """Return whether the sample of a pod, from the last 15 seconds, is part of the mean."""
    samples = {"idle": Sample(0, NOW, 15), "pod": Sample(2, NOW, 15)}
    pods = [candidate, worker("idle")]
    return wish_for(Goal(resource, amount=4), 2, pods, samples, NOW, (0, 0)).mean == 1


def test_the_cpu_of_a_pod_does_not_count_while_it_starts() -> None:
    assert counts(worker("pod", started=-299, since=-15))
    assert not counts(worker("pod", started=-299, since=-14))
    assert not counts(worker("pod", started=-299, since=-200, ready=False))
    assert counts(worker("pod", started=-300, since=-1))
    assert counts(worker("pod", started=-300, since=-290))
    assert counts(worker("pod", started=-300, since=-270, ready=False))
    assert not counts(worker("pod", started=-300, since=-271, ready=False))
    assert not counts(pod("pod"))
    assert not counts(obj("pod", status={"phase": "Running", "startTime": stamp(-900)}))
    assert counts(pod("pod"), "memory")


def test_deleted_failed_and_pending_pods_do_not_count() -> None:
    assert not counts(worker("pod", deleting=True), "memory")
    assert not counts(worker("pod", phase="Failed"), "memory")
    assert not counts(worker("pod", phase="Pending"), "memory")


def test_each_lack_of_data_has_its_error() -> None:
    samples, percent = {"pod": Sample(1, NOW, 15)}, Goal("cpu", percent=50)
    for pods, known, message in (
        ([worker("pod")], {}, "no metrics returned from resource metrics API"),
        ([], samples, "no pods returned by selector"),
        ([worker("other")], samples, "did not receive metrics for targeted pods"),
        ([pod(status={"startTime": stamp(-900)})], samples, "no request for cpu in any pod"),
    ):
        with pytest.raises(MetricError, match=message):
            wish_for(percent, 1, pods, known, NOW, (0, 0))
    with pytest.raises(MetricError, match="missing request for cpu in container bare of Pod pod"):
        request_of(pod(spec={"containers": [{"name": "bare"}]}), percent)
    assert request_of(worker("pod"), Goal("cpu", "proxy")) == 2


def test_a_pods_request_includes_sidecars_unless_the_pod_has_its_own() -> None:
    setup = {"name": "setup", "resources": {"requests": {"cpu": "50"}}}
    sidecar = {"name": "mesh", "restartPolicy": "Always", "resources": {"requests": {"cpu": "1"}}}
    spec: Object = {"containers": CONTAINERS, "initContainers": [setup, sidecar]}
    assert request_of(pod(spec=spec), Goal("cpu")) == 9
    spec |= {"resources": {"requests": {"cpu": "60"}}, "overhead": {"cpu": "1"}}
    assert request_of(pod(spec=spec), Goal("cpu")) == 61
    assert request_of(pod(spec=spec), Goal("cpu", "mesh")) == 1
    with pytest.raises(MetricError, match="missing pod-level request for memory in Pod pod"):
        request_of(pod(spec=spec), Goal("memory"))


def metrics(name: str, **usage_by_container: Object | None) -> Object:
    containers = [{"name": key, "usage": usage} for key, usage in usage_by_container.items()]
    return obj(name) | {"containers": containers, "timestamp": stamp(), "window": "15s"}


def test_a_sample_needs_the_use_of_every_container_that_counts() -> None:
    pod_metrics = [
        metrics("full", app={"cpu": "1500m"}, proxy={"cpu": "1"}),
        metrics("partial", app={"cpu": "1"}, proxy=None) | {"window": None},
        obj("empty"),
    ]
    assert samples_of(pod_metrics, Goal("cpu")) == {"full": Sample(2.5, NOW, 15)}
    assert samples_of(pod_metrics, Goal("cpu", "app")) == {
        "full": Sample(1.5, NOW, 15),
        "partial": Sample(1, NOW, 0),
    }


def test_each_direction_has_a_tolerance() -> None:
    assert tolerance_of({}) == (0.1, 0.1)
    behavior = {"scaleUp": {"tolerance": "50m"}, "scaleDown": {"tolerance": "0"}}
    assert tolerance_of({"behavior": behavior}) == (0, 0.05)


def test_a_wish_is_bounded_by_the_earlier_ones_in_the_window_of_its_direction() -> None:
    def result(earlier: int, age_s: float, wished: int) -> int:
        history = History()
        history.wish(earlier, NOW - age_s)
        up, down = {"stabilizationWindowSeconds": 60}, {"stabilizationWindowSeconds": None}
        return stabilized({"behavior": {"scaleUp": up, "scaleDown": down}}, history, 5, wished, NOW)

    assert (result(6, 59, wished=9), result(6, 60, wished=9), result(2, 59, wished=9)) == (6, 9, 5)
    assert [result(4, 299, wished=1), result(4, 300, wished=1), result(9, 1, wished=1)] == [4, 1, 5]


def test_the_history_has_the_last_hour_and_nothing_from_the_future() -> None:
    history = History()
    for at in (0, 1, 3600, 3600.5):
        history.wish(1, at)
        history.change(1, at)
    history.forget_future(3600)
    assert history.wishes == history.changes == ((1, 1), (3600, 1))
    history.unchange()
    assert history.changes == ((1, 1),)


@pytest.mark.parametrize(
    ("current", "wished", "bounds", "expected"),
    [
        (1, 4, {}, (4, "DesiredWithinRange")),
        (1, 5, {}, (4, "ScaleUpLimit")),
        (3, 7, {}, (6, "ScaleUpLimit")),
        (5, 11, {}, (10, "TooManyReplicas")),
        (9, 11, {}, (10, "TooManyReplicas")),
        (9, 1, {}, (1, "DesiredWithinRange")),
        (9, 0, {}, (1, "TooFewReplicas")),
        (9, 0, {"minReplicas": 0}, (0, "DesiredWithinRange")),
        (2, 2, {"minReplicas": 3}, (3, "TooFewReplicas")),
    ],
)
def test_without_a_behavior_replicas_may_double_or_become_four(
    current: int, wished: int, bounds: Object, expected: tuple[int, str]
) -> None:
    result = limited({"maxReplicas": 10, **bounds}, History(), current, wished, NOW)
    assert (result.replicas, result.reason) == expected
    assert result.is_limited is (result.replicas != wished)


@pytest.mark.parametrize(
    ("select", "change", "age_s", "highest", "lowest"),
    [
        ("Max", 0, 0, 1012, 990),
        ("Min", 0, 0, 1004, 998),
        ("Disabled", 0, 0, 1001, 1001),
        ("Min", 2, 59, 1002, 996),
        ("Min", 2, 60, 1004, 998),
        ("Min", 9, 59, 1001, 989),
        ("Min", -9, 59, 1013, 1001),
    ],
)
def test_policies_limit_the_change_since_the_start_of_their_period(
    select: str, change: int, age_s: float, highest: int, lowest: int
) -> None:
    # One percent of 1,001 pods is rounded in favor of the change.
    policies = [
        {"type": "Pods", "value": 3, "periodSeconds": 60},
        {"type": "Percent", "value": 1, "periodSeconds": 60},
    ]
    rules = {"selectPolicy": select, "policies": policies}
    history = History()
    history.change(change, NOW - age_s)
    spec = {"maxReplicas": 5000, "behavior": {"scaleUp": rules, "scaleDown": rules}}
    up, down = (limited(spec, history, 1001, wished, NOW) for wished in (4000, 1))
    assert (up[:2], down[:2]) == ((highest, "ScaleUpLimit"), (lowest, "ScaleDownLimit"))
    assert limited(spec | {"minReplicas": lowest}, history, 1001, 1, NOW).reason == "TooFewReplicas"


def resource_metric(name: str = "cpu", **target: Any) -> Object:
    return {"type": "Resource", "resource": {"name": name, "target": target}}


HALF = resource_metric(averageUtilization=50)
EXTERNAL = {"type": "External", "external": {"metric": {"name": "queue"}}}


def autoscaler(*wanted: Object, status: Object | None = None, **spec: Any) -> Object:
    spec = {"maxReplicas": 9, "metrics": list(wanted or [HALF]), **spec}
    return obj(spec=spec, status=status, generation=3)


def evaluate(
    hpa: Object, *, current: int = 2, cpu: str = "4", scaler: Autoscaler | None = None
) -> Step:
    """Evaluate two pods whose containers ``app`` have this use."""
    usage = {"app": {"cpu": cpu, "memory": "1Ki"}, "proxy": {"cpu": "0", "memory": "0"}}
    scale = {"spec": {"replicas": current}, "status": {"replicas": 2}}
    pods, pod_metrics = [worker("a"), worker("b")], [metrics("a", **usage), metrics("b", **usage)]
    return (scaler or Autoscaler()).evaluate(hpa, scale, pods, pod_metrics, NOW)


def reasons(step: Step) -> list[tuple[str, str, str]]:
    return [(each["type"], each["status"], each["reason"]) for each in step.status["conditions"]]


def test_an_autoscaler_at_its_goal_reports_its_metrics_and_keeps_its_times() -> None:
    known = [condition("ScalingActive", "False"), condition("AbleToScale")]
    step = evaluate(autoscaler(status={"conditions": known, "lastScaleTime": stamp(-9), "x": 1}))
    assert reasons(step) == [
        ("ScalingActive", "True", "ValidMetricFound"),
        ("AbleToScale", "True", "ReadyForNewScale"),
        ("ScalingLimited", "False", "DesiredWithinRange"),
    ]
    times = [each["lastTransitionTime"] for each in step.status.pop("conditions")]
    assert times == [stamp(), stamp(-500), stamp()]
    use = {"averageValue": "4000m", "averageUtilization": 50}
    assert step == Step(
        {
            "observedGeneration": 3,
            "currentReplicas": 2,
            "desiredReplicas": 2,
            "lastScaleTime": stamp(-9),
            "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": use}}],
        }
    )


def test_the_metric_that_needs_most_replicas_decides_and_is_named() -> None:
    source = {"name": "memory", "container": "app", "target": {"averageValue": "512"}}
    step = evaluate(autoscaler(HALF, {"type": "ContainerResource", "containerResource": source}))
    reason = "memory container resource above target"
    assert step[1:] == (
        (("Normal", "SuccessfulRescale", f"New size: 4; reason: {reason}"),),
        4,
        reason,
    )
    assert (step.status["desiredReplicas"], step.status["lastScaleTime"]) == (4, stamp())
    assert reasons(step)[0] == ("AbleToScale", "True", "SucceededRescale")
    current = {"name": "memory", "container": "app", "current": {"averageValue": "1024"}}
    assert step.status["currentMetrics"][1]["containerResource"] == current
    by_percent = evaluate(autoscaler(), cpu="8")
    assert by_percent.reason == "cpu resource utilization (percentage of request) above target"


def test_the_first_size_stabilizes_the_autoscaler() -> None:
    def able_to_scale(step: Step) -> tuple[str, str, str]:
        first = step.status["conditions"][0]
        return first["status"], first["reason"], first["message"]

    message = (
        "recent recommendations were {} than current one, applying the {} recent recommendation"
    )
    down = evaluate(autoscaler(), cpu="1")
    assert able_to_scale(down) == (
        "True",
        "ScaleDownStabilized",
        message.format("higher", "highest"),
    )
    up = evaluate(autoscaler(behavior={"scaleUp": {"stabilizationWindowSeconds": 60}}), cpu="8")
    assert able_to_scale(up) == ("True", "ScaleUpStabilized", message.format("lower", "lowest"))
    immediate = autoscaler(behavior={"scaleDown": {"stabilizationWindowSeconds": 0}})
    assert evaluate(immediate, cpu="1")[2:] == (1, "All metrics below target")


def test_the_bounds_apply_before_metrics_and_zero_replicas_disable_scaling() -> None:
    above, below = evaluate(autoscaler(), current=10), evaluate(autoscaler(minReplicas=3))
    assert above[2:] == (9, "Current number of replicas above Spec.MaxReplicas")
    assert below[2:] == (3, "Current number of replicas below Spec.MinReplicas")
    assert evaluate(autoscaler(minReplicas=2, maxReplicas=2)).replicas is None
    assert evaluate(autoscaler(), current=1).replicas is None
    assert evaluate(autoscaler(minReplicas=0), current=0, cpu="8").replicas == 4

    disabled = Autoscaler().evaluate(autoscaler(), {}, [], [], NOW)
    assert reasons(disabled) == [
        ("AbleToScale", "True", "SucceededGetScale"),
        ("ScalingActive", "False", "ScalingDisabled"),
    ]
    assert (disabled.status["currentReplicas"], disabled.status["desiredReplicas"]) == (0, 0)


def test_a_change_uses_up_the_rate_unless_it_could_not_be_written() -> None:
    policies = [{"type": "Pods", "value": 1, "periodSeconds": 60}]
    hpa, scaler = autoscaler(behavior={"scaleUp": {"policies": policies}}), Autoscaler()
    step = evaluate(hpa, cpu="16", scaler=scaler)
    assert reasons(step)[2] == ("ScalingLimited", "True", "ScaleUpLimit")
    failed = scaler.not_scaled(hpa, step, "denied", NOW)
    assert reasons(failed) == [("AbleToScale", "False", "FailedUpdateScale")]
    assert evaluate(hpa, cpu="16", scaler=scaler).replicas == 3
    assert evaluate(hpa, current=3, cpu="16", scaler=scaler).replicas is None
    assert reasons(scaler.no_scale(hpa, "gone", NOW)) == [
        ("AbleToScale", "False", "FailedGetScale")
    ]


def test_a_failed_metric_prevents_only_a_scale_down() -> None:
    hpa = autoscaler(EXTERNAL, HALF)
    assert evaluate(hpa, cpu="8").replicas == 4
    assert reasons(evaluate(hpa))[1] == ("ScalingActive", "True", "ValidMetricFound")
    down = evaluate(hpa, cpu="1")
    assert reasons(down)[1] == ("ScalingActive", "False", "FailedGetExternalMetric")
    assert (down.replicas, down.status["desiredReplicas"]) == (None, 0)
    first, summary = down.events
    assert (
        summary.message == f"invalid metrics (1 invalid out of 2), first error is: {first.message}"
    )


def test_each_kind_of_metric_that_fails_has_the_event_of_upstream() -> None:
    def unregistered(group: str) -> str:
        return (
            f"unable to fetch metrics from {group} metrics API: "
            f"no {group} metrics API ({group}.metrics.k8s.io) registered"
        )

    source = {"metric": {"name": "rps"}, "describedObject": {"kind": "Ingress", "name": "main"}}
    hpa = autoscaler(
        EXTERNAL,
        {"type": "Pods", "pods": source},
        {"type": "Object", "object": source},
        resource_metric(),
        HALF,
        resource_metric(averageValue="1"),
    )
    step = Autoscaler().evaluate(hpa, {"spec": {"replicas": 1}}, [], "no server", NOW)
    assert [event.message for event in step.events[:-1]] == [
        f"unable to get external metric shop/queue: {unregistered('external')}",
        f"unable to get metric rps: {unregistered('custom')}",
        f"unable to get metric rps: {unregistered('custom')} on Ingress shop/main",
        "invalid resource metric source: "
        "neither a utilization target nor an average value target was set",
        "failed to get cpu utilization: unable to get metrics for resource cpu: no server",
        "failed to get cpu usage: unable to get metrics for resource cpu: no server",
    ]


def test_missing_pods_dampen_a_moderate_scale_up() -> None:
    assert wish(*[7] * 9, "missing").replicas == 16
    assert wish(*[5.5] * 8, "missing").replicas == 9
    assert wish(*[5.5] * 8, "unready").replicas == 9
