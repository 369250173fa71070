"""How updates reach every node: flooding and digests."""

from __future__ import annotations

import math
import random

import pytest

from podwire.agents.gossip.core.links.digests import Digests
from podwire.agents.gossip.core.links.flooding import Flooding
from podwire.agents.gossip.core.links.policy import LinkPolicy
from tests.support.networks.gossip_links import Neighborhood, graph_of
from tests.support.networks.gossip_values import DEAD, LEFT, node


def flooded_to(near: Neighborhood, sender: int, **options) -> list[int]:
    flooding = Flooding(near.graph, near.links, near.policy)
    flooding.put("n9", b"update", sender, 0.0, **options)
    return [target for target, _ in flooding.take(near.now)]


def test_an_update_goes_to_the_neighbors_that_its_sender_has_no_good_link_to() -> None:
    near = Neighborhood(6, node(2, down=[3, 6], lossy=[4]))
    near.links.down.add(6)
    assert flooded_to(near, sender=1) == [2, 3, 4, 5]
    assert flooded_to(near, sender=2) == [3, 4]
    assert flooded_to(near, sender=3) == flooded_to(near, sender=3, also_to=6) == []
    assert flooded_to(near, sender=3, also_to=5) == [5]


def test_an_update_from_a_sender_that_is_no_node_goes_to_all_if_any_link_is_broken() -> None:
    assert flooded_to(Neighborhood(4), sender=9) == []
    assert flooded_to(Neighborhood(4, node(3, down=[4])), sender=9) == [2, 3, 4]


def test_a_link_that_either_end_finds_lossy_gets_four_copies() -> None:
    near = Neighborhood(4, node(3, lossy=[1]))
    near.links.lossy.add(2)
    assert flooded_to(near, sender=1) == [2] * 4 + [3] * 4 + [4]


def test_updates_are_batched_and_a_newer_one_replaces_the_older() -> None:
    near = Neighborhood(2)
    flooding = Flooding(near.graph, near.links, near.policy)
    for now, about, message in ((1.0, "a", b"old"), (1.001, "b", b"other"), (1.002, "a", b"new")):
        flooding.put(about, message, 1, now)
    assert flooding.send_at == pytest.approx(1 + 0.005 + 2 * 0.0002)
    assert flooding.take(near.now) == [(2, [b"new", b"other"])]
    assert (flooding.send_at, flooding.take(near.now)) == (math.inf, [])


def test_flooding_replaces_gossip_only_if_it_reaches_every_member() -> None:
    def suffices(*records) -> bool:
        near = Neighborhood(4, *records)
        return Flooding(near.graph, near.links, near.policy).suffices

    broken, agent = node(2, down=[3]), node(5)._replace(meta=b"")
    assert suffices(broken)
    assert suffices(broken, agent, agent._replace(state=DEAD))
    assert not suffices()
    assert not suffices(broken, agent)


def test_an_update_that_changes_a_path_does_not_wait_for_its_batch() -> None:
    near = Neighborhood(4)
    flooding = Flooding(near.graph, near.links, near.policy)
    flooding.paths_changed(1.0)
    assert flooding.send_at == math.inf
    flooding.put("a", b"update", 1, 1.0)
    flooding.paths_changed(1.0)
    assert flooding.send_at == 1.0


# -- digests ---------------------------------------------------------------------------------------


def digests_of(graph=None) -> Digests:
    """Return the digests of one of 20 nodes by default, whose first wait is 0.4 s."""
    return Digests(graph or graph_of(20, node(2, down=[3])), LinkPolicy(0.65), random.Random(0))


def test_digests_become_rarer_until_the_graph_changes() -> None:
    digests, waits = digests_of(), []
    assert digests.send_at == math.inf
    digests.graph_changed(0.0)
    now = 0.0
    for _ in range(7):
        waits.append(digests.send_at - now)
        now = digests.send_at
        digests.take_targets(set(), now)
    assert waits == pytest.approx([0.4, 0.8, 1.6, 3.2, 6.4, 8, 8])
    digests.graph_changed(100.0)
    assert digests.send_at == pytest.approx(100.4)


def test_changes_postpone_a_digest_by_three_waits_at_most() -> None:
    digests, due = digests_of(), []
    for now in (1.0, 1.3, 1.6, 1.9):
        digests.graph_changed(now)
        due.append(digests.send_at)
    assert due == pytest.approx([1.4, 1.7, 2.0, 2.2])


def test_a_full_mesh_sends_no_digests() -> None:
    graph = graph_of(20, node(2, down=[3]))
    digests = digests_of(graph)
    digests.graph_changed(0.0)
    graph.update("n2", node(2))
    digests.graph_changed(0.1)
    assert digests.send_at == math.inf
    graph.update("n2", node(2, down=[3]))
    digests.graph_changed(50.0)
    assert digests.send_at == pytest.approx(50.4)
    graph.update("n2", node(2))
    digests.take_targets({2}, 50.4)
    assert digests.send_at == math.inf


def test_a_digest_goes_towards_the_lowest_reachable_node_and_to_one_more_neighbor() -> None:
    isolated = node(2, down=range(1, 10))
    digests = digests_of(graph_of(9, node(1, DEAD), isolated, node(3, down=[9]), own=9))
    neighbors = {4, 5, 6}
    draws = {frozenset(digests.take_targets(neighbors, 0.0)) for _ in range(20)}
    assert draws == {frozenset([4, other]) for other in neighbors}


def test_the_last_four_neighbors_in_doubt_get_the_next_digest() -> None:
    digests, neighbors = digests_of(), set(range(2, 21))
    for neighbor in (2, 3, 4, 5, 5, 6):
        digests.compare_with(neighbor, 0.0)
    assert digests.take_targets(neighbors - {4}, 0.0) == {3, 5, 6}
    assert len(digests.take_targets(neighbors, 0.0)) == 1


def test_the_own_digest_follows_the_graph() -> None:
    graph = graph_of(3)
    digests = digests_of(graph)
    assert not digests.needs_repair(2, graph.digest(), 0.0)
    graph.update("n3", node(3, LEFT))
    digests.graph_changed(0.0)
    assert digests.own == graph_of(2).digest()


def test_repairs_keep_a_pause_and_a_sender_that_must_wait_gets_a_digest() -> None:
    digests = digests_of()
    assert [digests.needs_repair(2, 7, now) for now in (0.0, 0.09, 0.1)] == [True, False, True]
    assert digests.send_at == pytest.approx(0.09 + 0.4)
    assert digests.take_targets(set(range(2, 21)), 0.49) == {2}


def test_a_repair_waits_for_updates_in_flight_but_not_for_more_than_three_waits() -> None:
    digests = digests_of()
    digests.graph_changed(0.0)
    assert [digests.needs_repair(2, 7, now) for now in (0.19, 0.2)] == [False, True]
    repairs = []
    for now in (10.0, 10.6, 11.19, 11.21, 11.5):
        digests.graph_changed(now)
        repairs.append(digests.needs_repair(2, 7, now))
    assert repairs == [False, False, False, True, False]


def test_a_failed_node_in_doubt_is_a_target_even_in_a_full_mesh() -> None:
    digests = digests_of(graph_of(21, node(2, DEAD), node(3, DEAD)))
    digests.compare_with(2, 0.0)
    digests.graph_changed(0.0)
    assert digests.take_targets(set(range(4, 22)), digests.send_at) == {2}
    assert digests.send_at == math.inf
