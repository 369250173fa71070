"""What follows from a node's heartbeats and conditions: taints, and the eviction of its pods."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.config import NodeTimings
from podwire.agents.controllers.nodelifecycle.core import (
    EvictionLimiter,
    Heartbeats,
    eviction_rate,
    pods_not_ready,
    ready_status,
    silence,
    taint_actions,
    wants_no_execute,
)
from podwire.agents.controllers.podgc.core import remove_orphan, remove_surplus
from podwire.agents.controllers.shared.core.actions import Delete, Plan
from podwire.agents.controllers.tainteviction.core import eviction_delay, no_execute_taints
from podwire.apps.reach.outage import _is_never_evicted
from podwire.emulator.kube.client.placement import (
    DISK_PRESSURE,
    NOT_READY,
    UNREACHABLE,
    UNSCHEDULABLE,
)
from podwire.emulator.kube.client.resource import PODS
from podwire.map.core.timers import _tolerated_s
from tests.support.cluster.controller_values import NOW, Object, condition, obj, pod, stamp


def node(ready: str | None, *others: Object, **spec: Any) -> Object:
    conditions = [condition("Ready", ready), *others] if ready else None
    return obj("n1", spec=spec, status={"conditions": conditions})


def taint(key: str, effect: str, since: float = 0) -> Object:
    return {"key": key, "effect": effect, "timeAdded": stamp(since)}


def posting(heartbeat: float, reason: str = "KubeletReady") -> Object:
    ready = condition("Ready", reason=reason, lastHeartbeatTime=stamp(heartbeat))
    return obj("n1", status={"conditions": [ready]})


def test_the_grace_period_counts_from_the_last_observed_change() -> None:
    heartbeats = Heartbeats(NodeTimings())
    for now, observed, lease, left_s in (
        (100, posting(0), None, 50),
        (110, posting(0), {}, 40),
        (120, posting(1), None, 50),
        (130, posting(2, "NodeStatusUnknown"), None, 40),
        (140, posting(1), {"spec": {"renewTime": stamp()}}, 50),
        (200, posting(1), {"spec": {"renewTime": stamp()}}, -10),
    ):
        heartbeats.observe(observed, lease, now)
        assert heartbeats.left_s(observed, now) == left_s, now
    heartbeats.forget("n1")
    assert heartbeats.left_s(posting(1), 900) == 50


def test_a_node_that_never_reported_has_the_longer_grace_period_of_a_start() -> None:
    heartbeats = Heartbeats(NodeTimings())
    heartbeats.observe(node(None), None, 100)
    assert heartbeats.left_s(node(None), 110) == 50
    heartbeats.observe(posting(0, "NodeStatusNeverUpdated"), None, 170)
    assert heartbeats.left_s(posting(0), 170) == -20
    assert ready_status(node(None)) == "Unknown"


def test_silence_distinguishes_conditions_that_were_posted_from_those_that_never_were() -> None:
    already = condition("Ready", "Unknown")
    stored = [already, condition("MemoryPressure", "False", lastHeartbeatTime=stamp(-60))]
    [patch] = silence(obj("n1", status={"conditions": stored}), NOW)
    stopped = {"reason": "NodeStatusUnknown", "message": "Kubelet stopped posting node status."}
    never = {"reason": "NodeStatusNeverUpdated", "message": "Kubelet never posted node status."}
    assert patch.body["status"]["conditions"] == [
        already,
        condition("MemoryPressure", "Unknown", 0, lastHeartbeatTime=stamp(-60), **stopped),
        condition("DiskPressure", "Unknown", 0, lastHeartbeatTime=stamp(-1000), **never),
        condition("PIDPressure", "Unknown", 0, lastHeartbeatTime=stamp(-1000), **never),
    ]
    assert silence(obj("n1", status=patch.body["status"]), NOW) == []
    assert len(silence(obj("n1"), NOW)[0].body["status"]["conditions"]) == 4


def taints_of(subject: Object, *, may_evict: bool = False, in_disruption: bool = False) -> Any:
    actions = taint_actions(subject, may_evict=may_evict, in_disruption=in_disruption, now=NOW)
    return actions[0].body["spec"]["taints"] if actions else "unchanged"


@pytest.mark.parametrize(
    ("ready", "key", "other_key"),
    [("False", NOT_READY, UNREACHABLE), ("Unknown", UNREACHABLE, NOT_READY)],
)
def test_the_eviction_taint_needs_a_permission_and_then_stays_until_a_disruption(
    ready: str, key: str, other_key: str
) -> None:
    no_schedule, no_execute = taint(key, "NoSchedule", -9), taint(key, "NoExecute", -9)
    waiting = node(ready, taints=[no_schedule, taint(other_key, "NoExecute")])
    assert wants_no_execute(waiting)
    assert wants_no_execute(node(ready))
    assert taints_of(waiting) == [no_schedule]
    assert taints_of(waiting, may_evict=True) == [no_schedule, taint(key, "NoExecute")]

    tainted = node(ready, taints=[no_execute, no_schedule])
    assert not wants_no_execute(tainted)
    assert taints_of(tainted) == "unchanged"
    assert taints_of(tainted, may_evict=True, in_disruption=True) == [no_schedule]
    assert taints_of(node("True", taints=[no_execute, no_schedule])) is None


def test_a_new_node_is_not_ready_but_evicts_nothing() -> None:
    assert taints_of(node(None), may_evict=True) == [taint(NOT_READY, "NoSchedule")]
    assert not wants_no_execute(node(None))
    assert not wants_no_execute(node("True"))


def test_pressure_and_cordoning_add_taints_to_those_of_users() -> None:
    own = {"key": "edge", "value": "1", "effect": "NoExecute"}
    pressures = condition("DiskPressure"), condition("MemoryPressure", "False")
    assert taints_of(node("True", *pressures, unschedulable=True, taints=[own])) == [
        own,
        taint(DISK_PRESSURE, "NoSchedule"),
        taint(UNSCHEDULABLE, "NoSchedule"),
    ]


def test_only_the_ready_condition_of_running_pods_is_withdrawn() -> None:
    conditions = {"conditions": [condition("Initialized"), condition("Ready")]}
    pods = (
        pod("a", ready=False),
        pod("b", phase="Failed", status=conditions),
        pod(status=conditions),
    )
    patch, event = pods_not_ready(pods, NOW)
    expected = [condition("Initialized"), condition("Ready", "False", since=0)]
    assert (patch.name, patch.body["status"]["conditions"]) == ("pod", expected)
    assert event.reason == "NodeNotReady"


@pytest.mark.parametrize(
    ("ready", "not_ready", "rate"),
    [
        (0, 0, 0.1),
        (0, 1, 0),
        (1, 2, 0.1),
        (1, 3, 0),
        (10, 11, 0.1),
        (9, 11, 0),
        (20, 30, 0),
        (21, 30, 0.01),
    ],
)
def test_evictions_slow_down_or_stop_when_most_nodes_fail(
    ready: int, not_ready: int, rate: float
) -> None:
    assert eviction_rate(NodeTimings(), ready, not_ready) == rate


def test_the_first_eviction_is_immediate_and_later_ones_follow_the_rate() -> None:
    limiter = EvictionLimiter()
    assert [limiter.wait_s(0.5, now) for now in (0, 1, 2, 2)] == [0, 1, 0, 2]


def test_a_pod_stays_for_the_shortest_time_that_any_taint_allows() -> None:
    taints = [taint("a", "NoExecute"), taint("b", "NoExecute"), taint("c", "NoExecute")]
    tolerations = [
        {"key": "a", "operator": "Exists"},
        {"key": "b", "operator": "Exists", "tolerationSeconds": 30},
        {"key": "c", "operator": "Exists", "tolerationSeconds": 20},
    ]
    assert eviction_delay(tolerations, taints) == 20
    assert eviction_delay(tolerations[:2], taints) == 0
    assert no_execute_taints(node("True", taints=[taint("d", "NoSchedule"), *taints])) == taints
    assert no_execute_taints(None) == []


@pytest.mark.parametrize(("first", "second"), [(None, 5), (60, 5), (5, None)])
def test_the_map_and_reach_expect_the_eviction_that_the_first_toleration_gives(
    first: int | None, second: int | None
) -> None:
    unreachable = taint(UNREACHABLE, "NoExecute")
    tolerations = [{"operator": "Exists", "tolerationSeconds": each} for each in (first, second)]
    subject = pod(spec={"tolerations": tolerations})
    assert eviction_delay(tolerations, [unreachable]) == first
    assert _tolerated_s(subject, unreachable) == (first or 0)
    assert _is_never_evicted(subject) is (first is None)


def test_a_pod_without_a_node_is_failed_if_it_ran_and_deleted_immediately() -> None:
    deletion = Delete(PODS, "shop", "pod", "uid-pod", grace_s=0)
    patch, last = remove_orphan(pod(), NOW).actions
    assert (patch.body["status"]["phase"], last) == ("Failed", deletion)
    assert remove_orphan(pod(phase="Succeeded"), NOW) == Plan((deletion,))


def test_the_oldest_finished_pods_beyond_the_threshold_are_deleted() -> None:
    pods = [pod("new", created=-1), pod("oldest", created=-3), pod("old", created=-2)]
    for threshold, expected in ((1, ["oldest", "old"]), (3, []), (4, [])):
        assert [each.name for each in remove_surplus(pods, threshold).actions] == expected
