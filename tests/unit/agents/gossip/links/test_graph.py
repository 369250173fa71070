"""A node's view of the network: which records it holds, and what follows from their reports."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.agents.gossip.core.links.graph import Graph
from podwire.agents.gossip.core.tags import NodeTags
from tests.support.networks.gossip_links import graph_of
from tests.support.networks.gossip_values import (
    DEAD,
    LEFT,
    SUSPECT,
    node,
    node_without_report,
    record,
    report,
)


def test_the_graph_depends_only_on_the_latest_record_of_each_member() -> None:
    impaired = node(2, SUSPECT, down=[3])
    # The record, and whether it is live, failed, suspected and impaired.
    cases = [
        (node(2), (True, False, False, False)),
        (impaired, (True, False, True, True)),
        (node_without_report(2), (True, False, False, False)),
        (node(2, DEAD, down=[3]), (False, True, False, False)),
        (node(2, LEFT), (False,) * 4),
        (record(2, meta=b"agent"), (False,) * 4),
        (None, (False,) * 4),
    ]
    for (first, was), (second, expected) in itertools.product(cases, repeat=2):
        graph = graph_of(1)
        graph.update("n2", first)
        released = graph.update("n2", second)
        is_listed = any(expected[:2])
        assert released == (2 if any(was[:2]) and not is_listed else 0)
        assert graph.address_of("n2") == (2 if is_listed else 0)
        assert expected == (
            graph.is_peer(2),
            2 in graph.failed,
            graph.is_suspected(2),
            not graph.is_full_mesh,
        )


def test_a_node_that_moves_releases_its_address() -> None:
    graph = graph_of(2)
    assert graph.update("n2", node(2)._replace(ip=8)) == 2
    assert (sorted(graph.nodes), graph.address_of("n2")) == ([1, 8], 8)


def test_only_a_live_node_takes_the_address_of_another_and_never_this_one_s() -> None:
    graph = graph_of(4, node(2, DEAD))
    for name, claim in {"a": node(1), "b": node(2), "c": node(3, DEAD), "d": node(4)}.items():
        graph.update(name, claim._replace(name=name))
    assert [graph.nodes[address].name for address in (1, 2, 3, 4)] == ["n1", "b", "n3", "d"]
    assert [graph.address_of(name) for name in ("a", "n2", "c", "n4")] == [0, 0, 0, 0]


def test_a_member_that_is_no_live_node_has_no_peers_paths_or_duties() -> None:
    graph = graph_of(3, node(1, LEFT), node(2, down=[3]))
    assert (graph.is_peer(2), graph.has_paths, graph.watched_nodes()) == (False, False, [])
    assert not graph_of(2).is_peer(1)


@pytest.mark.parametrize("problem", ["down", "lossy", "no_tunnel", "no_forwarding", "slow"])
def test_a_link_is_as_bad_as_either_end_reports_it(problem) -> None:
    graph = graph_of(3, node(2, **{problem: [3]}))
    assert graph.report(2) == report(**{problem: [3]})
    for ends in ((2, 3), (3, 2)):
        assert graph.are_linked(*ends) == (problem != "down")
        assert graph.is_lossy(*ends) == (problem == "lossy")
        assert graph.is_slow(*ends) == (problem == "slow")
        assert graph.is_clean(*ends) == (problem in ("no_forwarding", "slow"))
    assert [graph.is_clean(*ends) for ends in ((1, 2), (1, 9), (9, 1))] == [True, False, False]


def test_a_tunnel_address_needs_a_first_subnet_that_no_other_node_claims() -> None:
    subnets = tuple(NodeTags.parse(node(number).meta).pods[0] for number in (3, 2))
    both = record(3, meta=NodeTags(3, subnets, 1, 2).emit())
    graph = graph_of(4, both, record(4, meta=NodeTags(4, (), 1, 2).emit()))
    assert [graph.has_tunnel_address(number) for number in (1, 2, 3, 4)] == [
        True,
        False,
        True,
        False,
    ]


def test_the_digest_depends_on_nodes_incarnations_and_states_but_not_on_their_order() -> None:
    graphs = [graph_of(2), graph_of(3), graph_of(2, node(2, SUSPECT)), Graph(1)]
    graphs.append(graph_of(2, node(2, incarnation=2)))
    digests = [graph.digest() for graph in graphs]
    assert len(set(digests)) == 5
    assert all(0 < digest < 1 << 32 for digest in digests)
    assert graph_of(0, node(2), node(1), own=2).digest() == digests[0]


def test_paths_follow_the_reports_and_vanish_with_them() -> None:
    line = (node(1, down=[3, 4, 5]), node(2, down=[4, 5]), node(5, down=[1, 2, 3, 4]))
    graph = graph_of(5, *line)
    assert (graph.next_hops, graph.cut_off, graph.has_paths) == ({3: 2, 4: 2}, {5}, True)
    assert [graph.relays_to(number) for number in (2, 3, 4, 5)] == [[], [2], [2, 3], []]
    assert (graph.nodes_behind(2), graph.nodes_behind(3)) == ([3], [])
    # Only one end of each of the links 1-3 and 3-5 reports it as down.
    assert graph.last_resort_hops == {5: 3}

    for number in (1, 2, 5):
        graph.update(f"n{number}", node(number))
    graph.compute_paths()
    assert (graph.next_hops, graph.cut_off, graph.last_resort_hops) == ({}, set(), {})
    assert (graph.relays_to(4), graph.nodes_behind(2), graph.has_paths) == ([], [], False)


def test_a_link_that_both_ends_report_is_a_last_resort_only_while_a_verdict_is_fresh() -> None:
    graph = graph_of(3, node(1, down=[3]), node(2, down=[3]), node(3, down=[1, 2]))
    assert (graph.cut_off, graph.last_resort_hops) == ({3}, {})
    graph.compute_paths(earlier={2: frozenset(), 3: frozenset([1])})
    assert (graph.cut_off, graph.last_resort_hops) == ({3}, {3: 2})


def test_an_avoided_relay_is_used_only_if_there_is_no_other() -> None:
    graph = graph_of(4, node(1, down=[4]))
    for avoided, relay in (([], 2), ([2], 3), ([2, 3], 2)):
        graph.compute_paths(avoided)
        assert graph.next_hops == {4: relay}


def test_a_node_without_room_for_a_report_relays() -> None:
    assert graph_of(3, node(1, down=[3]), node_without_report(2)).next_hops == {3: 2}


def test_each_node_is_watched_by_the_nearest_earlier_one_that_has_a_link_to_it() -> None:
    rng, numbers = random.Random(0), range(1, 7)
    for _ in range(15):
        down = {number: rng.sample(numbers, 2) for number in numbers}
        records = [node(number, down=set(down[number]) - {number}) for number in numbers]
        graphs = {own: graph_of(0, *reversed(records), own=own) for own in numbers}
        expected = {own: set() for own in numbers}
        for target in numbers:
            earlier = [(target - step - 1) % 6 + 1 for step in range(1, 6)]
            linked = [other for other in earlier if graphs[1].are_linked(other, target)]
            # The prober watches the next node by name anyway.
            if linked and linked[0] != earlier[0]:
                expected[linked[0]].add(target)
        assert {own: set(graph.watched_nodes()) for own, graph in graphs.items()} == expected


@pytest.mark.parametrize(
    ("reports", "avoided", "relays"),
    [
        ([node(2, lossy=[5])], [], [3, 4]),
        ([node(3, lossy=[1, 4]), node(4, lossy=[5])], [2], [3, 4]),
        ([node(2, no_tunnel=[5])], [3, 4], [3, 4]),
        ([node(4, no_forwarding=[2])], [3, 4], [3, 4]),
        ([], [], [2]),
    ],
)
def test_any_number_of_lesser_problems_is_better_than_one_greater(reports, avoided, relays) -> None:
    # The two paths from 1 to 5 lead through 2, and through 3 and 4.
    graph = graph_of(5, node(1, down=[4, 5]), node(5, down=[3]), *reports)
    graph.update("n2", node(2, **{**graph.report(2).groups(), "down": [3, 4]}))
    graph.compute_paths(avoided)
    assert graph.relays_to(5) == relays
