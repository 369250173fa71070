"""The extent of an obstacle, and which one explains why nodes do not reach each other."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import (
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
    sides,
)
from podwire.diagnosis.core.obstacles import survey
from tests.support.diagnosis.evidence import (
    cluster,
    daemon_fault,
    device,
    impaired_link,
    mismatch,
    node,
    session,
)
from tests.support.diagnosis.obstacles import member_list, names, obstacle


def separated(found: Obstacle) -> set[str]:
    pairs = itertools.product("abc", repeat=2)
    return {one + other for one, other in pairs if found.separates(one, other)}


def test_an_obstacle_separates_its_two_sides_in_both_directions() -> None:
    assert separated(obstacle("a", "b")) == {"ab", "ba"}
    assert separated(obstacle("a")) == {"ab", "ba", "ac", "ca"}
    assert separated(obstacle("x", lies_between=lambda pair: "c" not in pair)) == {"ab", "ba"}


def test_effects_are_appended_once() -> None:
    found = obstacle("a")
    found.add_effects(["b", "a"])
    found.add_effects(["c", "b"])
    assert found.finding.effects == ("b", "a", "c")


def test_sides_cover_each_pair_of_any_graph_exactly_once() -> None:
    pairs = [*itertools.combinations("abcde", 2)]
    for bits in range(0, 2 ** len(pairs), 3):
        graph = [pair for index, pair in enumerate(pairs) if bits >> index & 1]
        covered = [ends for groups in sides(graph) for ends in itertools.product(*groups)]
        assert sorted(tuple(sorted(ends)) for ends in covered) == graph


def test_up_to_three_names_are_listed_in_natural_order() -> None:
    assert listed(["node-10", "node-2", "node-3"]) == "node-2, node-3 and node-10"
    assert listed(names(4, start=8), "peers") == "node-8 and 3 other peers"


def test_a_repair_keeps_its_arguments_and_runs_once() -> None:
    assert [*reported("ip link set 'a b' up")] == ["ip", "link", "set", "a b", "up"]
    assert on_node("n", ["echo $x", ["echo", "$x"], ["echo", "a b"]]) == (
        "podwire exec n -- echo '$x' && podwire exec n -- echo 'a b'"
    )


def test_the_survey_finds_each_kind_of_obstacle_and_orders_them_by_depth() -> None:
    firewall = {"purpose": "X", "affects": "forwarding", "protocol": "tcp", "port": 1, "peers": []}
    evidence = cluster(
        node("node-0", sessions=[session("node-1", up=False)]),
        node("node-1", mismatches=[mismatch("rules", "nat")]),
        node("node-2", daemon_faults=[daemon_fault("kubelet")]),
        node(
            "node-3", blocked=[firewall | {"rule": "-P INPUT DROP", "repair": "x", "session": ""}]
        ),
        node("node-4", links=[impaired_link("node-3", "node-9")], link_problems={"node-1": "down"}),
        node("node-5", root={"devices": [device(up=False)]}),
        node("node-6", member_list=member_list("node-6", left=["node-7"])),
        node("node-7", member_list=member_list("node-7")),
        silent={"node-9": "timeout"},
    )
    found = survey.obstacles(evidence)
    assert [each.finding.kind for each in found] == [
        *("machine-down", "nic-down", "link-cut", "firewall-drop", "daemon-stopped"),
        *("rules-mismatch", "cluster-split", "link-broken", "session-down"),
    ]
    assert found[2].nodes | found[2].peers == {"node-3", "node-4"}


def test_callers_get_their_own_copies_of_the_obstacles() -> None:
    evidence = cluster("node-0", silent={"node-1": "timeout"})
    survey.obstacles(evidence)[0].add_effects(["more"])
    assert survey.obstacles(evidence)[0].finding.effects == ("timeout",)


@pytest.fixture
def surveyed(monkeypatch: pytest.MonkeyPatch) -> list[Obstacle]:
    """The obstacles that the survey has found."""
    found: list[Obstacle] = []
    monkeypatch.setattr(survey, "obstacles", lambda evidence: found)
    return found


def test_lost_packets_are_explained_by_the_most_direct_obstacle(surveyed: list[Obstacle]) -> None:
    routes = {"breaks": Breaks.ROUTES}
    with_effects = obstacle("a", daemon="bird", problem="with effects", **routes)
    with_effects.add_effects(["A session is down."])
    ranking = [
        obstacle("a", "b", breaks=Breaks.PODS, problem="pods"),
        with_effects,
        obstacle("b", daemon="felix", problem="routes", **routes),
        obstacle("a", "etcd", problem="store of a", **routes),
    ]
    surveyed += [
        obstacle("a", "b", is_bypassed=True),
        obstacle("a", "c"),
        obstacle("a", breaks=Breaks.SERVICES),
    ]
    assert survey.why_unreachable(cluster(), "a", "b", has_crossed=False) is None
    for found in reversed(ranking):
        surveyed.append(found)
        assert survey.why_unreachable(cluster(), "a", "b", has_crossed=False) is found.finding
        assert survey.why_unreachable(cluster(), "b", "a", has_crossed=False) is found.finding


@pytest.mark.parametrize(("daemon", "counts"), [("felix", False), ("", True)])
def test_after_a_packet_has_crossed_a_daemon_without_effects_does_not_count(
    surveyed: list[Obstacle], daemon: str, counts: bool
) -> None:
    surveyed.append(obstacle("a", "b etcd" if daemon else "b", daemon=daemon, breaks=Breaks.ROUTES))
    assert (survey.why_unreachable(cluster(), "a", "b", has_crossed=True) is not None) == counts


@pytest.mark.parametrize(
    ("ends", "fields", "explains"),
    [
        (["a"], {"depth": Depth.DAEMON}, True),
        (["controlplane"], {"depth": Depth.DAEMON}, False),
        (["controlplane"], {"depth": Depth.FIREWALL}, True),
        (["a", "b"], {"depth": Depth.FIREWALL}, False),
        (["a"], {"breaks": Breaks.PODS}, False),
    ],
)
def test_rules_are_stale_through_the_nodes_own_fault_or_its_path_to_the_api_server(
    surveyed: list[Obstacle], ends: list[str], fields: dict[str, Any], explains: bool
) -> None:
    root = obstacle(*ends, **fields)
    surveyed += [obstacle("a", breaks=Breaks.NOTHING), root]
    assert survey.why_stale(cluster(), "a") is (root.finding if explains else None)


def test_only_a_shared_subnet_makes_an_address_ambiguous(surveyed: list[Obstacle]) -> None:
    surveyed += [obstacle("node-1"), obstacle("node-1", kind="no-free-subnet")]
    evidence = cluster(node("node-1", subnets=["10.0.0.0/24", "10.0.1.0/24"]))
    assert survey.why_ambiguous(evidence, "10.0.1.5") is surveyed[1].finding
