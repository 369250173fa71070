"""Pods are preempted for more important ones where that is least disruptive."""

from __future__ import annotations

import random
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.scheduler.core.algorithm import Decision, schedule
from podwire.agents.scheduler.core.cluster import ClusterState, pod_info
from podwire.agents.scheduler.core.preemption import read_budgets
from tests.support.builders import stored_pod

Object = dict[str, Any]


def ranked(name: str, priority: int, milli: int = 1000, created: int = 0, **spec: Any) -> Object:
    metadata = {"creationTimestamp": f"2026-01-01T00:00:{created:02}Z"}
    return stored_pod(name, cpu=f"{milli}m", priority=priority, metadata=metadata, **spec)


def cluster(placed: dict[str, list[Object]], cpu: int = 2) -> ClusterState:
    state = ClusterState()
    for name, pods in placed.items():
        labels = {"kubernetes.io/hostname": name}
        status = {"allocatable": {"cpu": str(cpu), "pods": "110"}}
        state.set_node({"metadata": {"name": name, "labels": labels}, "status": status})
        for each in pods:
            state.confirm(pod_info(each), name)
    return state


def decide(state: ClusterState, incoming: Object, *budgets: Object) -> Decision:
    found = read_budgets(budgets)
    return schedule(pod_info(incoming), state, random.Random(1), budgets=lambda: found)


def victims(decision: Decision) -> tuple[str, list[str]]:
    assert decision.preemption is not None
    assert decision.node == ""
    return decision.preemption.node, [each.name for each in decision.preemption.victims]


def budget(app: str, allowed: int) -> Object:
    spec = {"selector": {"matchLabels": {"app": app}}}
    meta = {"name": app, "namespace": "default"}
    return {"metadata": meta, "spec": spec, "status": {"disruptionsAllowed": allowed}}


def test_the_fewest_and_least_important_pods_are_preempted() -> None:
    state = cluster(
        {"n1": [ranked("a", 5), ranked("b", 1)], "n2": [ranked("c", 3), ranked("d", 4)]}
    )
    decision = decide(state, ranked("x", 9))
    assert victims(decision) == ("n1", ["b"])
    assert decision.message == "0/2 nodes are available: 2 Insufficient cpu."
    assert victims(decide(state, ranked("x", 9, 2000))) == ("n2", ["d", "c"])
    # Of equal ones the youngest.
    state = cluster({"n1": [ranked("a", 1, created=1), ranked("b", 1, created=2)]})
    assert victims(decide(state, ranked("x", 9))) == ("n1", ["b"])


def test_budgets_are_respected_when_there_is_an_alternative() -> None:
    state = cluster(
        {"n1": [ranked("a", 1), ranked("b", 2)], "n2": [ranked("c", 5), ranked("d", 5)]}
    )
    assert victims(decide(state, ranked("x", 9), budget("a", 1))) == ("n1", ["a"])
    assert victims(decide(state, ranked("x", 9), budget("a", 0))) == ("n1", ["b"])
    both = (budget("a", 0), budget("b", 0))
    assert victims(decide(state, ranked("x", 9), *both))[0] == "n2"


def test_reasons_why_no_pod_is_preempted() -> None:
    state = cluster({"n1": [ranked("a", 5, 2000)], "n2": []})
    full = "0/2 nodes are available: 2 Insufficient cpu. preemption: "
    none = "No preemption victims found for incoming pod."
    assert decide(state, ranked("x", 9, 3000)).message == (
        f"{full}0/2 nodes are available: 1 Insufficient cpu, 1 {none}"
    )
    state = cluster({"n1": [ranked("a", 5, 2000)]})
    assert decide(state, ranked("x", 5)).message.endswith(f"available: 1 {none}")
    never = decide(state, ranked("x", 9, preemptionPolicy="Never"))
    assert never.message.endswith("preemption: not eligible due to preemptionPolicy=Never.")
    elsewhere = decide(state, ranked("x", 9, nodeSelector={"a": "b"}))
    assert elsewhere.message.endswith("1 Preemption is not helpful for scheduling.")


def test_freed_capacity_is_reserved_for_the_preempting_pod() -> None:
    state = cluster({"n1": [ranked("a", 1, 2000)]})
    important = pod_info(ranked("x", 9))
    assert state.nominate(important, "n1", ["a"]) == []
    waiting = decide(state, ranked("x", 9))
    assert waiting.message.endswith("not eligible due to a terminating pod on the nominated node.")
    state.remove_pod("a")
    assert decide(state, ranked("y", 1, 2000)).node == ""
    assert decide(state, ranked("y", 1, 1000)).node == "n1"
    assert decide(state, ranked("z", 10, 2000)).node == "n1"
    assert state.nominate(pod_info(ranked("z", 10, 2000)), "n1", []) == ["x"]
    state.assume(pod_info(ranked("z", 10, 2000)), "n1")
    state.remove_pod("z")
    assert decide(state, ranked("y", 1, 2000)).node == "n1"


def test_anti_affinity_causes_preemption() -> None:
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "b"}}}
    rule = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    state = cluster({"n1": [ranked("a", 1, 100), ranked("b", 1, 100)]})
    assert victims(decide(state, ranked("x", 9, 100, affinity=rule))) == ("n1", ["b"])


PODS = st.lists(st.tuples(st.integers(0, 3), st.integers(1, 4)), max_size=5)


@given(st.lists(PODS, min_size=1, max_size=3), st.integers(0, 4), st.integers(1, 4))
def test_the_victims_are_sufficient_and_minimal(
    nodes: list[list[tuple[int, int]]], priority: int, size: int
) -> None:
    placed = {
        f"n{number}": [
            ranked(f"{number}-{place}", each, 500 * much) for place, (each, much) in enumerate(pods)
        ]
        for number, pods in enumerate(nodes)
    }
    state = cluster(placed, cpu=4)
    incoming = ranked("x", priority, 1000 * size)
    decision = decide(state, incoming)
    if decision.preemption is None:
        return
    node, names = decision.preemption.node, [v.uid for v in decision.preemption.victims]
    assert names
    for uid in names:
        state.remove_pod(uid)
    assert decide(state, incoming).node
    by_uid = {each["metadata"]["uid"]: each for each in placed[node]}
    for uid in names:
        assert by_uid[uid]["spec"]["priority"] < priority
        state.confirm(pod_info(by_uid[uid]), node)
        assert decide(state, incoming).node != node
        state.remove_pod(uid)


def test_a_budget_with_an_empty_selector_protects_no_pod_from_preemption() -> None:
    assert read_budgets([{"metadata": {"name": "all"}, "spec": {"selector": {}}}]) == ()
