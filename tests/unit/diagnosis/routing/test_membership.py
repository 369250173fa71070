"""Split gossip clusters, and relays without which cut links have no detour."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.routing.membership import connected_parts, splits
from tests.support.diagnosis.evidence import (
    cluster,
    daemon_fault,
    impaired_link,
    machine,
    node,
    topology,
)
from tests.support.diagnosis.obstacles import facts, member_list, names, obstacle


def member(name: str, links: Any = (), **fields: Any) -> dict[str, Any]:
    return node(name, member_list=member_list(name, **fields), links=[*links])


def find(*states: Any, roots: Any = (), **fields: Any) -> list[Obstacle]:
    return [*splits(cluster(*states, **fields), roots)]


def all_apart(count: int, links: dict[str, Any] | None = None) -> Obstacle:
    states = []
    for name in names(count):
        others = [other for other in names(count) if other != name]
        states.append(member(name, (links or {}).get(name, ()), left=others))
    return find(*states)[0]


def joins(found: Obstacle) -> list[tuple[str, str]]:
    commands = found.finding.remedy.partition(": ")[2].split(" && ")
    return [(words[2], words[-1].removesuffix(":7946")) for words in map(str.split, commands)]


def test_parts_are_the_components_of_the_pairs_without_a_gap() -> None:
    pairs = [*itertools.combinations("abcd", 2)]
    for is_gap in itertools.product((False, True), repeat=len(pairs)):
        gaps = [*itertools.compress(pairs, is_gap)]
        component = {name: frozenset(name) for name in "abcd"}
        for one, other in {*pairs} - {*gaps}:
            merged = component[one] | component[other]
            component |= dict.fromkeys(merged, merged)
        expected = sorted({*component.values()}, key=lambda part: (-len(part), min(part)))
        for given in (gaps, [gap[::-1] for gap in gaps]):
            parts = connected_parts("dcba", given)
            assert [sorted(part) for part in parts] == [sorted(part) for part in expected]


def test_nodes_that_forced_each_other_to_leave_must_join_again() -> None:
    (found,) = find(
        member("node-0", left=["node-1", "node-2"]),
        member("node-1", left=["node-0"]),
        member("node-2", unknown=["node-0"]),
    )
    assert facts(found) == {
        "kind": "cluster-split",
        "depth": Depth.SESSION,
        "cause": "The gossip cluster is split into 2 parts (node-1 and node-2; node-0): node-0 "
        "lists node-1 and node-2 as left, as after 'serf force-leave', although they are running, "
        "so routes between their pods are missing.",
        "remedy": "Make the nodes join each other again: podwire exec node-0 -- serf join "
        "node-1:7946",
        "node": "node-0",
        "breaks": Breaks.ROUTES | Breaks.PODS,
        "nodes": {"node-0"},
        "peers": {"node-1", "node-2"},
    }


def test_one_gap_in_a_connected_cluster_is_closed_by_its_own_nodes() -> None:
    states = member("node-0", unknown=["node-3"]), member("node-1"), member("node-3")
    found = find(*states, member("node-2", left=["node-1"]))[0]
    assert found.finding.problem == (
        "The gossip cluster is split: node-2 lists node-1 as left, as after 'serf force-leave', "
        "although it is running"
    )
    assert joins(found) == [("node-2", "node-1")]


def test_only_running_and_active_members_can_be_missing() -> None:
    others = names(4, start=1)
    assert not find(
        member("node-0", left=others, unknown=others),
        member("node-1", is_active=False),
        member("node-2"),
        "node-3",
        topology=topology(machine("node-2", state="starting")),
    )


def test_an_unknown_node_counts_only_without_an_obstacle_to_its_discovery() -> None:
    states = member("node-0", unknown=["node-1"]), member("node-1")
    harmless = [
        obstacle("node-0", breaks=Breaks.PODS),
        obstacle("node-0", is_bypassed=True),
        obstacle("node-2"),
    ]
    (found,) = find(*states, roots=harmless)
    assert found.finding.problem.endswith(
        ": node-0's member list lacks node-1, as after 'serf force-leave -prune'"
    )
    assert found.finding.remedy.startswith("Wait until the nodes find each other again, or make")
    assert find(*states, roots=[*harmless, obstacle("node-1")]) == []
    assert find(member("node-0", left=["node-1"]), states[1], roots=[obstacle("node-1")]) != []


def test_a_finding_names_three_parts_and_joins_nine() -> None:
    assert "into 3 parts (node-0; node-1; node-2):" in all_apart(3).finding.cause
    assert "into 4 parts (node-0; node-1; node-2; ...):" in all_apart(4).finding.cause
    assert "here" not in all_apart(9).finding.remedy
    assert "again (here 9 of 10 parts): " in all_apart(10).finding.remedy
    assert joins(all_apart(10)) == [(name, "node-0") for name in names(8, start=1)]


def test_joins_avoid_cut_links_if_they_can() -> None:
    direct = [("node-1", "node-0"), ("node-2", "node-0")]
    assert joins(all_apart(3, {"node-0": [impaired_link("node-1", loss=99)]})) == direct
    assert joins(all_apart(3, {"node-0": [impaired_link("node-1")]})) == [
        ("node-2", "node-0"),
        ("node-1", "node-2"),
    ]
    assert joins(all_apart(3, {"node-0": [impaired_link("node-1", "node-2")]})) == [
        ("node-1", "node-0"),
        ("node-2", "node-1"),
    ]


def failed_relay(
    *,
    fault: Any = daemon_fault("gossip"),  # noqa: B008 - it is never changed
    relays: bool = True,
    loss: int = 100,
    hops: Any = None,
    others: Any = (),
) -> Obstacle:
    """Return the obstacle of node-1's daemon, while the link from node-0 to node-2 is impaired."""
    links = [impaired_link("node-2", "controlplane", loss=loss)]
    evidence = cluster(
        member("node-0", links, relays=True) | {"detours": hops or {}},
        member("node-1", relays=relays) | {"daemon_faults": [fault]},
        member("node-2", relays=True),
        *others,
    )
    (found,) = (each for each in obstacles(evidence) if each.daemon)
    return found


def test_the_failed_daemon_of_the_only_relay_ranks_like_a_failed_machine() -> None:
    finding = failed_relay(others=["node-3", member("node-4")]).finding
    assert finding.depth is Depth.MACHINE
    assert finding.effects == ("No other relay connects node-0 with node-2.",)


@pytest.mark.parametrize(
    "fields",
    [
        {"others": [member("node-3", relays=True)]},
        {"hops": {"node-2": "node-1"}},
        {"loss": 99},
        {"relays": False},
        {"fault": daemon_fault("bird")},
        {"fault": daemon_fault("gossip", "slow", 1)},
    ],
)
def test_a_failed_daemon_that_no_detour_needs_keeps_its_rank(fields: dict[str, Any]) -> None:
    finding = failed_relay(**fields).finding
    assert (finding.depth, finding.effects) == (Depth.DAEMON, ())
