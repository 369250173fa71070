"""Why a node is not chosen, with the real scheduler's messages."""

from __future__ import annotations

import random
from functools import partial
from typing import Any

import pytest

from podwire.agents.scheduler.core.algorithm import nodes_to_find, schedule
from podwire.agents.scheduler.core.cluster import ClusterState, NodeInfo, pod_info
from podwire.agents.scheduler.core.filters import fit_error, reasons_not_to_fit
from podwire.agents.scheduler.core.preemption import NEVER, NO_VICTIMS, NOT_HELPFUL
from podwire.agents.scheduler.core.resources import nonzero_requests, pod_requests
from podwire.agents.scheduler.core.scores import best_node
from podwire.emulator.kube.client.placement import matches_term, tolerates
from tests.support.builders import stored_pod

Object = dict[str, Any]


def node(name: str = "n", spec: Object | None = None, **labels: str) -> NodeInfo:
    info = NodeInfo(name)
    allocatable = {"cpu": "1", "memory": "1Gi", "pods": "2"}
    meta = {"name": name, "labels": labels}
    info.set_node({"metadata": meta, "spec": spec or {}, "status": {"allocatable": allocatable}})
    return info


small_pod = partial(stored_pod, cpu="100m", labels={})


TAINT = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}


@pytest.mark.parametrize(
    ("spec", "pod_spec", "reasons"),
    [
        ({}, {}, []),
        ({"unschedulable": True}, {}, ["node(s) were unschedulable"]),
        ({}, {"nodeName": "m"}, ["node(s) didn't match the requested node name"]),
        (
            {"taints": [TAINT]},
            {},
            ["node(s) had untolerated taint {node-role.kubernetes.io/control-plane: }"],
        ),
        ({"taints": [TAINT]}, {"tolerations": [{"operator": "Exists"}]}, []),
        ({"taints": [{"key": "a", "value": "b", "effect": "PreferNoSchedule"}]}, {}, []),
        (
            {},
            {"nodeSelector": {"disk": "ssd"}},
            ["node(s) didn't match Pod's node affinity/selector"],
        ),
        ({}, {"cpu": "2"}, ["Insufficient cpu"]),
    ],
)
def test_each_filter_gives_its_reason(spec: Object, pod_spec: Object, reasons: list[str]) -> None:
    assert reasons_not_to_fit(pod_info(small_pod(**pod_spec)), node(spec=spec)) == reasons


def test_taken_ports_and_too_many_pods() -> None:
    info = node()
    with_port = small_pod("a")
    with_port["spec"]["containers"][0]["ports"] = [{"containerPort": 80, "hostPort": 80}]
    info.add(pod_info(with_port))
    other = small_pod("b")
    other["spec"]["containers"][0]["ports"] = [{"containerPort": 1, "hostPort": 80}]
    assert reasons_not_to_fit(pod_info(other), info) == [
        "node(s) didn't have free ports for the requested pod ports"
    ]
    info.add(pod_info(small_pod("c")))
    assert reasons_not_to_fit(pod_info(stored_pod("d", cpu="1")), info) == [
        "Too many pods",
        "Insufficient cpu",
    ]


@pytest.mark.parametrize(
    ("held", "asked", "free"),
    [
        ("10.0.0.1", "10.0.0.2", True),
        ("10.0.0.1", "10.0.0.1", False),
        ("10.0.0.1", "", False),
        ("0.0.0.0", "10.0.0.1", False),
    ],
)
def test_a_host_port_is_taken_per_address(held: str, asked: str, free: bool) -> None:
    def with_port(name: str, ip: str) -> Object:
        made = small_pod(name)
        port = {"containerPort": 80, "hostPort": 80, "hostIP": ip}
        made["spec"]["containers"][0]["ports"] = [port]
        return made

    info = node()
    info.add(pod_info(with_port("a", held)))
    assert (reasons_not_to_fit(pod_info(with_port("b", asked)), info) == []) is free


def test_the_event_counts_nodes_by_reason() -> None:
    taint = "node(s) had untolerated taint {node.kubernetes.io/unreachable: }"
    reasons = [[taint], ["Insufficient cpu"], ["Insufficient cpu"]]
    text = f"0/3 nodes are available: 1 {taint}, 2 Insufficient cpu."
    assert fit_error(3, reasons) == text
    assert fit_error(3, reasons, [[NOT_HELPFUL], [NO_VICTIMS], [NO_VICTIMS]]) == (
        f"{text} preemption: 0/3 nodes are available: 1 Preemption is not helpful for scheduling, "
        "2 No preemption victims found for incoming pod."
    )
    assert fit_error(3, reasons, NEVER) == (
        f"{text} preemption: not eligible due to preemptionPolicy=Never."
    )
    assert fit_error(0, []) == "no nodes available to schedule pods"


def test_init_containers_count_by_their_largest_request() -> None:
    spec = {
        "initContainers": [
            {"resources": {"requests": {"cpu": "3"}}},
            {"restartPolicy": "Always", "resources": {"requests": {"cpu": "500m"}}},
        ],
        "containers": [{"resources": {"requests": {"cpu": "1", "memory": "1Ki"}}}],
    }
    assert pod_requests(spec) == {"cpu": 3000, "memory": 1024}


def test_a_preferred_node_wins_over_an_emptier_one() -> None:
    preference = {"matchExpressions": [{"key": "disk", "operator": "In", "values": ["ssd"]}]}
    affinity = {
        "nodeAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [
                {"weight": 1, "preference": preference}
            ]
        }
    }
    fast, empty = node("fast", disk="ssd"), node("empty")
    fast.add(pod_info(small_pod("a")))
    chosen = best_node(pod_info(small_pod("b", affinity=affinity)), [empty, fast], random.Random(1))
    assert chosen.name == "fast"


def test_a_node_whose_taint_prefers_others_comes_last() -> None:
    taint = {"key": "k", "value": "v", "effect": "PreferNoSchedule"}
    busy, avoided = node("busy"), node("avoided", {"taints": [taint]})
    busy.add(pod_info(small_pod("a")))
    assert best_node(pod_info(small_pod("b")), [avoided, busy], random.Random(1)).name == "busy"
    told = pod_info(small_pod("b", tolerations=[{"key": "k", "operator": "Exists"}]))
    assert best_node(told, [avoided, busy], random.Random(1)).name == "avoided"


def test_owner_spreading_outranks_free_capacity_and_ties_are_random() -> None:
    def owned(uid: str, owner: str, cpu: str) -> Object:
        made = stored_pod(uid, cpu=cpu)
        made["metadata"]["ownerReferences"] = [{"uid": owner, "controller": True}]
        return made

    sibling, full = node("sibling"), node("full")
    sibling.add(pod_info(owned("a", "rs", "10m")))
    full.add(pod_info(owned("b", "other", "600m")))
    third = pod_info(owned("c", "rs", "10m"))
    assert best_node(third, [sibling, full], random.Random(1)).name == "full"
    equal = [node(name) for name in "abc"]
    chosen = {best_node(third, equal, random.Random(seed)).name for seed in range(40)}
    assert chosen == {"a", "b", "c"}


@pytest.mark.parametrize(
    ("toleration", "expected"),
    [
        ({"operator": "Exists"}, True),
        ({"key": "k", "operator": "Exists"}, True),
        ({"key": "k", "value": "v"}, True),
        ({"key": "k", "value": "w"}, False),
        ({"key": "k", "operator": "Exists", "effect": "NoSchedule"}, False),
        ({"key": "k", "operator": "Unheard"}, False),
        ({}, False),
    ],
)
def test_tolerations(toleration: Object, expected: bool) -> None:
    taint = {"key": "k", "value": "v", "effect": "NoExecute"}
    assert tolerates(toleration, taint) is expected


@pytest.mark.parametrize(
    ("operator", "values", "expected"),
    [
        ("In", ["4"], True),
        ("NotIn", ["4"], False),
        ("Exists", [], True),
        ("DoesNotExist", [], False),
        ("Gt", ["3"], True),
        ("Lt", ["3"], False),
        ("Gt", ["x"], False),
    ],
)
def test_node_selector_operators(operator: str, values: list[str], expected: bool) -> None:
    term = {"matchExpressions": [{"key": "cores", "operator": operator, "values": values}]}
    assert matches_term(term, {"metadata": {"name": "n", "labels": {"cores": "4"}}}) is expected


def test_an_empty_term_matches_nothing_and_fields_match_the_name() -> None:
    there = {"metadata": {"name": "n"}}
    assert not matches_term({}, there)
    field = {"key": "metadata.name", "operator": "In", "values": ["n"]}
    assert matches_term({"matchFields": [field]}, there)


def zoned() -> ClusterState:
    cluster = ClusterState()
    for number, zone in enumerate(("a", "a", "b")):
        allocatable = {"cpu": "4", "memory": "4Gi", "pods": "20"}
        name = f"n{number}"
        labels = {"zone": zone, "kubernetes.io/hostname": name}
        cluster.set_node(
            {
                "metadata": {"name": name, "labels": labels},
                "spec": {},
                "status": {"allocatable": allocatable},
            }
        )
    return cluster


def place(cluster: ClusterState, count: int, **spec: Any) -> list[str]:
    """Schedule pods labelled ``app=web`` one by one; return their nodes or the errors."""
    results: list[str] = []
    for number in range(count):
        new = small_pod(f"web{len(cluster.nodes())}{number}{len(results)}{id(spec)}", **spec)
        new["metadata"]["labels"] = {"app": "web"}
        info = pod_info(new)
        decision = schedule(info, cluster, random.Random(1))
        if decision.node:
            cluster.assume(info, decision.node)
        results.append(decision.node or decision.message)
    return results


def rule(kind: str, key: str) -> Object:
    term = {"topologyKey": key, "labelSelector": {"matchLabels": {"app": "web"}}}
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


def test_pods_with_anti_affinity_get_a_node_each() -> None:
    away = rule("podAntiAffinity", "kubernetes.io/hostname")
    cluster = zoned()
    *placed, refused = place(cluster, 4, affinity=away)
    assert sorted(placed) == ["n0", "n1", "n2"]
    assert "3 node(s) didn't match pod anti-affinity rules" in refused
    (other,) = place(cluster, 1)
    assert "3 node(s) didn't satisfy existing pods anti-affinity rules" in other


def test_pods_with_affinity_follow_the_first_into_its_zone() -> None:
    near = rule("podAffinity", "zone")
    zones = {"n0": "a", "n1": "a", "n2": "b"}
    placed = place(zoned(), 5, affinity=near)
    assert len({zones[name] for name in placed}) == 1


def test_a_spread_constraint_keeps_zones_level() -> None:
    constraint = {
        "maxSkew": 1,
        "topologyKey": "zone",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    placed = place(zoned(), 6, topologySpreadConstraints=[constraint])
    assert placed.count("n2") == 3
    (refused,) = place(zoned(), 1, topologySpreadConstraints=[{**constraint, "topologyKey": "x"}])
    assert "3 node(s) didn't match pod topology spread constraints (missing" in refused


@pytest.mark.parametrize(
    ("nodes", "enough"), [(1, 1), (100, 100), (150, 100), (1000, 420), (5000, 500), (10_000, 500)]
)
def test_in_large_clusters_some_nodes_that_fit_are_enough(nodes: int, enough: int) -> None:
    assert nodes_to_find(nodes) == enough


def test_the_only_node_that_fits_is_found_among_many() -> None:
    cluster = ClusterState()
    for number in range(300):
        info = node(f"n{number}", {} if number == 123 else {"unschedulable": True})
        assert info.node is not None
        cluster.set_node(info.node)
    for seed in range(5):
        assert schedule(pod_info(small_pod()), cluster, random.Random(seed)).node == "n123"


def test_pod_level_resources_override_the_containers_for_the_resources_they_name() -> None:
    containers = [{"resources": {"requests": {"cpu": "1", "memory": "10"}}}, {}]

    def requests(**resources: Object) -> tuple[int, ...]:
        spec = {"containers": containers, "overhead": {"cpu": "5m"}, "resources": resources}
        return tuple(pod_requests(spec).values())

    assert requests(requests={"cpu": "3"}) == (3005, 10)
    assert requests(limits={"cpu": "3", "hugepages-2Mi": "8"}) == (1005, 10, 8)
    sidecar = {"restartPolicy": "Always"}
    spec: Object = {"containers": containers, "initContainers": [sidecar]}
    assert nonzero_requests(spec)[0] == 1200
    assert nonzero_requests(spec | {"resources": {"requests": {"cpu": "2"}}})[0] == 2000
