"""Which pods form one end, how the outside is split, and between which locations probes go."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.core.ends import (
    WORKLOAD,
    End,
    EndLocation,
    merged,
    regions,
    routes,
    workload_of,
)
from podwire.apps.reach.core.influence import ANY_DOUBT
from podwire.apps.reach.core.ranges import ALL_ADDRESSES, NONE, Ranges, one_port, union
from tests.support.reach.ends import block, condition, outside, pod, tcp

RULE = (condition(ALL_ADDRESSES, tcp(80)),)


def groups(*pods: End) -> list[list[int]]:
    return [[location.address for location in end.locations] for end in merged(pods)]


def test_equal_replicas_are_one_end_on_any_node() -> None:
    first, second = pod(2, labels={"a": "1", "b": "2"}), pod(1, labels={"b": "2", "a": "1"})
    assert groups(first, second, pod(3, node="b", labels={"a": "1", "b": "2"})) == [[1, 2, 3]]


@pytest.mark.parametrize(
    "difference",
    [
        {"name": "shop/deployment/zoo"},
        {"labels": {"track": "canary"}},
        {"declares": (80,)},
        {"serviceAccountName": "admin"},
        {"dnsPolicy": "Default"},
        {"ingress": RULE},
        {"egress": RULE},
        {"hostNetwork": True},
    ],
)
def test_any_difference_that_can_affect_a_connection_separates_pods(
    difference: dict[str, Any],
) -> None:
    assert groups(pod(1), pod(2, **difference), pod(3)) == [[1, 3], [2]]


def test_ends_are_sorted_by_workload_and_then_by_the_name_of_their_pod() -> None:
    api = pod(11, name="shop/deployment/api")
    assert groups(pod(9), pod(10, declares=(80,)), api) == [[11], [10], [9]]


def test_a_pod_that_an_unenforced_policy_may_select_is_separate() -> None:
    unknown = pod(2)
    unknown.doubt = ANY_DOUBT
    assert groups(pod(1), unknown) == [[1], [2]]


def test_each_node_has_its_own_end_on_the_host_network() -> None:
    assert groups(pod(1, hostNetwork=True), pod(2, node="b", hostNetwork=True)) == [[1], [2]]


@pytest.mark.parametrize("direction", ["ingress", "egress"])
def test_the_rules_of_other_pods_separate_replicas_by_address(direction: str) -> None:
    rules: dict[str, Any] = {direction: (condition(Ranges.span(3, 4)),)}
    other = pod(9, name="shop/deployment/api", **rules)
    assert groups(*map(pod, (5, 4, 3, 2)), other) == [[9], [2, 5], [3, 4]]


def test_an_end_is_known_by_its_region_or_its_workload() -> None:
    assert outside(7).key == Ranges.span(7, 7)
    assert pod(1).key == "shop/deployment/web"
    metadata = {"namespace": "shop", "annotations": {WORKLOAD: "job/x"}}
    assert workload_of({"metadata": metadata}) == "shop/job/x"
    assert workload_of({"metadata": {"namespace": "shop"}}) == ""


def test_an_end_has_the_ports_of_its_containers() -> None:
    containers = [{"ports": [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 80}]}]
    assert pod(1, containers=containers).declared == one_port("udp", 53) | tcp(80)
    assert (outside(1).declared, outside(1).is_host) == (NONE, False)


def test_the_outside_is_split_by_the_rules_and_has_no_used_or_reserved_address() -> None:
    office, lab, used = block("8.0.0.0/8"), block("9.0.0.0/8"), block("8.0.0.1/32")
    reserved = union(map(block, ("0.0.0.0/8", "127.0.0.0/8", "169.254.1.0/24", "224.0.0.0/3")))
    end = pod(1, ingress=(condition(office),), egress=(condition(lab),))
    rest = ALL_ADDRESSES - reserved - office - lab
    assert regions([end], used, []) == [rest, office - used, lab]


def test_the_regions_of_a_second_state_refine_those_of_the_first() -> None:
    end = pod(1, egress=(condition(Ranges.span(15, 99)),))
    earlier = [Ranges.span(10, 19), Ranges.span(20, 29)]
    assert regions([end], Ranges.span(29, 29), earlier) == [
        Ranges.span(10, 14),
        Ranges.span(15, 19),
        Ranges.span(20, 28),
    ]


def replicas(*nodes: str) -> End:
    end = pod(10)
    end.locations = [EndLocation(node, address) for address, node in enumerate(nodes, 10)]
    return end


def pairs(source: End, target: End) -> list[tuple[int, int]]:
    return [(start.address, goal.address) for start, goal in routes(source, target)]


def test_a_pod_probes_one_replica_and_prefers_another_node() -> None:
    assert pairs(pod(1), replicas("a", "b", "c")) == [(1, 11)]
    assert pairs(pod(1), replicas("a", "a")) == [(1, 10)]


def test_a_node_probes_a_remote_and_a_local_replica() -> None:
    host = pod(1, hostNetwork=True)
    assert pairs(host, replicas("a", "a", "b", "c")) == [(1, 12), (1, 10)]
    assert pairs(host, replicas("b")) == [(1, 10)]


def test_an_end_reaches_itself_only_through_a_second_replica() -> None:
    two, one, host = replicas("a", "a"), replicas("a"), pod(1, hostNetwork=True)
    assert pairs(two, two) == [(10, 11)]
    assert pairs(one, one) == []
    assert pairs(host, host) == []
