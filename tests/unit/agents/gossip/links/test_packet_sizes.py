"""When a node takes a link for an MTU black hole, and what the test costs."""

from __future__ import annotations

import itertools
import math
import random

import pytest

from podwire.agents.gossip.core.links.advertiser import Advertiser
from podwire.agents.gossip.core.links.link import Route
from podwire.agents.gossip.core.links.paths import last_hops
from podwire.agents.gossip.core.links.report import LinkProblem, parse_report
from podwire.agents.gossip.core.links.sizes import SizeMonitor
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import DEAD, node, report

TUNNEL = Route(target=2, via=2, family=4)


def with_black_hole() -> Neighborhood:
    """Return n1, which has just found that its link to n2 drops large packets."""
    near = Neighborhood()
    near.black_holes.add(TUNNEL)
    near.sizes.responses_are_missing(2, 4, 0.0, is_usual=False)
    near.run(1.05)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == (set(), False)
    near.run(0.1)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == ({2}, True)
    near.sizes.has_changes = False
    near.full_sized_at.clear()
    return near


def send_one_way(near: Neighborhood, seconds: int, neighbors: range = range(2, 3)) -> None:
    """Report in each second that some neighbors return nothing, as usual."""
    for _ in range(seconds):
        for neighbor in neighbors:
            near.sizes.responses_are_missing(neighbor, 4, near.now, is_usual=True)
        near.run(1)


def test_a_one_way_flow_gets_a_routine_test_every_six_seconds() -> None:
    near = Neighborhood()
    send_one_way(near, 20)
    near.run(20)
    assert near.full_sized_at == [0, 6, 12, 18]
    assert (near.sizes.has_changes, near.sizes.get_timer()) == (False, math.inf)


def test_an_unusual_lack_brings_the_next_test_forward() -> None:
    near = Neighborhood()
    send_one_way(near, 1)
    near.sizes.responses_are_missing(2, 4, near.now, is_usual=False)
    near.run(20)
    assert near.full_sized_at == [0, 2]


def test_a_black_hole_stays_until_a_full_sized_ping_is_answered() -> None:
    near = with_black_hole()
    near.links.check(2, near.now)
    near.tunnels.neighbor_is_silent(2, 4, near.now)
    near.run(6)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == ({2}, False)
    assert near.full_sized_at == [3.1, 5.1, 7.1]
    near.black_holes.clear()
    near.run(2)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == (set(), True)
    near.run(20)
    assert near.sizes.get_timer() == math.inf


def test_a_working_tunnel_of_the_other_family_does_not_clear_a_black_hole() -> None:
    near = with_black_hole()
    near.sizes.responses_are_missing(2, 6, near.now, is_usual=False)
    near.run(5)
    assert near.sizes.black_holes() == {2}


def test_a_tunnel_that_drops_everything_is_no_black_hole() -> None:
    near = Neighborhood()
    near.blocked.add(TUNNEL)
    send_one_way(near, 29)
    assert (near.sizes.black_holes(), len(near.full_sized_at)) == (set(), 5)


@pytest.mark.parametrize("loss", [0.1, 0.5, 0.8])
def test_random_loss_is_no_black_hole(loss: float) -> None:
    near, rng, numbers = Neighborhood(), random.Random(1), itertools.count()
    acks: list[int] = []

    def send(route: Route, is_full_sized: bool) -> int:
        seq = next(numbers)
        if rng.random() > loss:
            acks.append(seq)
        return seq

    sizes, now = SizeMonitor(near.graph, near.policy, near.links, send), 0.0
    for _ in range(5000):
        now += 2
        sizes.responses_are_missing(2, 4, now, is_usual=False)
        sizes.handle_timer(now)
        while acks:
            sizes.acked(acks.pop(0), now)
    assert (sizes.has_changes, next(numbers) > 500) == (False, True)


@pytest.mark.parametrize(("round_trip_s", "pause_s"), [(0.01, 6), (0.15, 15), (1.5, 20)])
def test_a_narrow_link_is_tested_less_often(round_trip_s: float, pause_s: float) -> None:
    near = Neighborhood()
    near.delays[2] = round_trip_s
    send_one_way(near, 70)
    assert near.full_sized_at[-1] - near.full_sized_at[-2] == pytest.approx(pause_s, abs=1)


def test_latency_does_not_make_a_link_count_as_narrow() -> None:
    near = Neighborhood()
    near.delays[2] = 0.15
    for _ in range(5):
        near.links.check(2, near.now)
        near.run(1)
    send_one_way(near, 13)
    assert near.full_sized_at == [5, 11, 17]


def test_many_links_share_one_rate() -> None:
    near = Neighborhood(41)
    send_one_way(near, 19, range(2, 42))
    assert sorted(set(near.full_sized_at)) == [0, 10]


def test_a_test_ends_with_its_link_or_its_node() -> None:
    cut, dead = with_black_hole(), with_black_hole()
    cut.cut(2)
    dead.update(node(2, DEAD))
    for near in (cut, dead):
        near.run(3)
        assert (near.sizes.black_holes(), near.sizes.has_changes) == (set(), True)
        assert (near.full_sized_at, near.sizes.get_timer()) == ([], math.inf)


def test_a_black_hole_costs_as_much_as_loss_and_less_than_a_broken_tunnel() -> None:
    near = with_black_hole()
    advertiser = Advertiser(near.graph, near.policy, near.links, near.tunnels, near.sizes)
    advertiser.update(near.now)
    own = advertiser.report
    assert own == report(lossy=[2], no_large_packets=[2])
    assert own == parse_report(node(1, **own.groups()).meta)
    assert own.problems() == {2: LinkProblem.NO_LARGE_PACKETS}
    assert last_hops(1, {1: own, 2: report(), 3: report()}) == {3: 1, 2: 3}
    assert last_hops(1, {1: own, 2: report(), 3: report(no_tunnel=[1])}) == {2: 1, 3: 2}
