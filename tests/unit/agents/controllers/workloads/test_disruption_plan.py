"""A PodDisruptionBudget keeps enough pods, despite concurrent evictions and stale informers."""

from __future__ import annotations

import contextlib
import random
from typing import Any

import pytest

from podwire.agents.controllers.disruption.core import failed_status, plan_budget
from podwire.emulator.kube.apimachinery.policy.disruptions import (
    budget_of,
    covers,
    lets_go_unready,
    needs_no_budget,
    take,
)
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.meta import format_time
from tests.support.builders import running_pod

Object = dict[str, Any]
NOW = 1_700_000_000.0


def budget(**spec: Any) -> Object:
    spec.setdefault("selector", {"matchLabels": {"app": "web"}})
    return {"metadata": {"name": "web", "namespace": "default", "generation": 1}, "spec": spec}


def numbers(wanted: Object, pods: list[Object], scale: int) -> tuple[int, int, int, int]:
    status = plan_budget(wanted, pods, scale, NOW).status
    fields = ("expectedPods", "desiredHealthy", "currentHealthy", "disruptionsAllowed")
    return tuple(status[field] for field in fields)  # type: ignore[return-value]


def test_numbers_and_shares() -> None:
    pods = [
        running_pod("a", app="web"),
        running_pod("b", app="web"),
        running_pod("c", app="web", ready=False),
    ]
    assert numbers(budget(minAvailable=1), pods, 0) == (3, 1, 2, 1)
    assert numbers(budget(minAvailable="50%"), pods, 5) == (5, 3, 2, 0)
    assert numbers(budget(maxUnavailable=1), pods, 3) == (3, 2, 2, 0)
    assert numbers(budget(maxUnavailable="30%"), pods, 3) == (3, 2, 2, 0)
    assert numbers(budget(minAvailable=0), [], 0) == (0, 0, 0, 0)


def test_the_condition_gives_the_reason() -> None:
    wanted = budget(minAvailable=1)
    status = plan_budget(wanted, [running_pod("a", app="web")], 0, NOW).status
    (condition,) = status["conditions"]
    assert (condition["status"], condition["reason"]) == ("False", "InsufficientPods")
    wanted["status"] = status
    (later,) = plan_budget(
        wanted, [running_pod("a", app="web"), running_pod("b", app="web")], 0, NOW + 9
    ).status["conditions"]
    assert (later["status"], later["lastTransitionTime"]) == ("True", format_time(NOW + 9))
    (failed,) = failed_status(wanted, "no scale", NOW)["conditions"]
    assert (failed["reason"], failed["message"]) == ("SyncFailed", "no scale")


def test_selectors() -> None:
    assert covers(budget(selector={}), running_pod("a", app="web"))
    assert not covers(budget(selector=None), running_pod("a", app="web"))
    assert (
        budget_of(running_pod("a", app="web"), [budget(selector={"matchLabels": {"app": "x"}})])
        is None
    )
    with pytest.raises(StatusError, match="more than one PodDisruptionBudget") as failure:
        budget_of(running_pod("a", app="web"), [budget(), budget()])
    assert failure.value.code == 500


def test_an_exhausted_budget_denies_eviction_with_the_upstream_message() -> None:
    wanted = budget(minAvailable=2)
    wanted["status"] = plan_budget(
        wanted, [running_pod("a", app="web"), running_pod("b", app="web")], 0, NOW
    ).status
    with pytest.raises(StatusError) as failure:
        take(wanted, "a", NOW)
    assert (failure.value.code, failure.value.reason) == (429, "TooManyRequests")
    assert failure.value.details == {
        "causes": [
            {
                "reason": "DisruptionBudget",
                "message": "The disruption budget web needs 2 healthy pods and has 2 currently",
            }
        ]
    }
    wanted["metadata"]["generation"] = 2
    with pytest.raises(StatusError) as failure:
        take(wanted, "a", NOW)
    assert (failure.value.details or {})["retryAfterSeconds"] == 10


def test_pods_that_are_not_ready() -> None:
    wanted = budget(minAvailable=2)
    broken = running_pod("c", app="web", ready=False)
    wanted["status"] = {"currentHealthy": 1, "desiredHealthy": 2}
    assert not lets_go_unready(wanted, broken)
    wanted["status"]["currentHealthy"] = 2
    assert lets_go_unready(wanted, broken)
    assert not lets_go_unready(wanted, running_pod("a", app="web"))
    always = budget(minAvailable=2, unhealthyPodEvictionPolicy="AlwaysAllow")
    assert lets_go_unready(always, broken)
    assert needs_no_budget({"metadata": {}, "status": {"phase": "Pending"}})


def test_an_evicted_pod_that_stays_counts_again() -> None:
    wanted = budget(minAvailable=1)
    pods = [running_pod("a", app="web"), running_pod("b", app="web")]
    wanted["status"] = plan_budget(wanted, pods, 0, NOW).status
    take(wanted, "a", NOW)
    plan = plan_budget(wanted, pods, 0, NOW + 20)
    assert (plan.status["currentHealthy"], plan.again_s) == (1, 100)
    late = plan_budget(wanted, pods, 0, NOW + 120)
    assert (late.status["currentHealthy"], late.not_deleted) == (2, (pods[0],))


@pytest.mark.slow
def test_concurrent_evictions_never_break_a_budget() -> None:
    """The controller sees pods late, and several clients evict concurrently."""
    rng = random.Random(4)
    for _ in range(40):
        size = rng.randint(2, 9)
        least = rng.randint(1, size)
        wanted = budget(minAvailable=least)
        pods = {f"p{number}": running_pod(f"p{number}", app="web") for number in range(size)}
        seen = {**pods}
        now, made = NOW, size
        for _ in range(300):
            now += rng.random() * 3
            match rng.choice(["sync", "watch", "evict", "evict", "replace"]):
                case "sync":
                    wanted["status"] = plan_budget(wanted, [*seen.values()], 0, now).status
                case "watch":
                    seen = {**pods}
                case "replace" if len(pods) < size:
                    pods[f"p{made}"] = running_pod(f"p{made}", app="web")
                    made += 1
                case "evict":
                    victim = rng.choice([*pods])
                    with contextlib.suppress(StatusError):
                        take(wanted, victim, now)
                        del pods[victim]
            assert len(pods) >= least
        assert made > size or least == size
