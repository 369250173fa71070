"""When one of two DNS pods on the same node is deleted."""

from __future__ import annotations

import random
from functools import partial
from typing import Any

import pytest

from podwire.agents.controllers.dnsspread.core import Snapshot, is_spread, pod_to_move
from tests.support.builders import running_pod

Object = dict[str, Any]


def conditions(ready: bool) -> Object:
    return {"conditions": [{"type": "Ready", "status": str(ready)}]}


def node(name: str, ready: bool = True, pods: int = 9, cpu: str = "2", **spec: Any) -> Object:
    status = conditions(ready) | {"allocatable": {"pods": pods, "cpu": cpu, "memory": "4Gi"}}
    return {"metadata": {"name": name}, "spec": spec, "status": status}


dns_pod = partial(
    running_pod,
    node="a",
    namespace="kube-system",
    labels={"pod-template-hash": "5d", "app": "coredns"},
    owner="coredns-5d",
    cpu="100m",
)


def budget(app: str, allowed: int) -> Object:
    return {
        "metadata": {"name": app, "namespace": "kube-system"},
        "spec": {"selector": {"matchLabels": {"app": app}}},
        "status": {"disruptionsAllowed": allowed},
    }


BOTH = [dns_pod("one"), dns_pod("two")]
UNREADY = [dns_pod("one", ready=False), dns_pod("two", ready=False)]
CLUSTER = Snapshot({"metadata": {"generation": 1}}, BOTH, [node("a"), node("b")])


def moved(*deleted: str, **changes: Any) -> str | None:
    found = pod_to_move(CLUSTER._replace(**changes), set(deleted), random.Random(0))
    return None if found is None else found["metadata"]["name"]


@pytest.mark.parametrize(
    "other",
    [
        node("b", ready=False),
        node("b", unschedulable=True),
        node("b", taints=[{"key": "gpu", "effect": "NoSchedule"}]),
        node("b", taints=[{"key": "gpu", "effect": "PreferNoSchedule"}]),
        node("b", pods=1),
        node("b", cpu="150m"),
    ],
)
def test_a_pod_moves_only_if_the_scheduler_would_choose_another_node(other: Object) -> None:
    pods = [*BOTH, running_pod("web", "b", cpu="100m", owner="web")]
    assert moved(pods=pods, nodes=[node("a"), other]) is None
    assert moved(pods=pods, nodes=[node("a"), node("b")]) == "one"


def test_finished_pods_take_no_room() -> None:
    done = running_pod("job", "b", cpu="100m", owner="job-5d") | {"status": {"phase": "Succeeded"}}
    assert moved(pods=[*BOTH, done], nodes=[node("a"), node("b", pods=1)]) == "one"


def test_the_pod_that_serves_stays() -> None:
    assert moved(pods=[BOTH[0], UNREADY[1]]) == "two"
    assert moved(pods=UNREADY) is None
    failed = node("a", ready=False, taints=[{"key": "unreachable", "effect": "NoSchedule"}])
    assert moved(pods=UNREADY, nodes=[failed, node("b")]) == "one"


@pytest.mark.parametrize(
    "second",
    [
        dns_pod("two", node=""),
        dns_pod("two", node="b", ready=False),
        dns_pod("two", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        dns_pod("two", namespace="default"),
        dns_pod("two", owner=""),
    ],
)
def test_only_two_replicas_on_one_node_are_separated(second: Object) -> None:
    assert moved(pods=[dns_pod("one"), second], nodes=[node(name) for name in "abc"]) is None


def test_the_users_decisions_are_respected() -> None:
    assert moved(deployment=None) is None
    assert moved(deployment={"metadata": {"generation": 2}}) is None
    assert moved(budgets=[budget("coredns", 0)]) is None
    assert moved(budgets=[budget("coredns", 1), budget("web", 0)]) == "one"


def test_deletions_are_limited_and_wait_for_the_cache() -> None:
    assert moved("two") is None
    assert moved("x", "y") == "one"
    assert moved("x", "y", "z") is None


def test_dns_is_spread_when_two_nodes_serve() -> None:
    assert not is_spread(BOTH)
    assert not is_spread([dns_pod("one"), dns_pod("two", node="b", ready=False)])
    assert is_spread([dns_pod("one"), dns_pod("two", node="b")])


def test_pods_that_wait_for_the_scheduler_are_not_deleted() -> None:
    assert moved(pods=[dns_pod(name, node="", ready=False) for name in ("one", "two")]) is None
