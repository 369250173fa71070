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
    near.sizes.neighbor_is_unbalanced(2, 4, (2, 0), 0.0)
    near.run(1.05)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == (set(), False)
    near.run(0.1)
    assert (near.sizes.black_holes(), near.sizes.has_changes) == ({2}, True)
    near.sizes.has_changes = False
    near.full_sized_at.clear()
    return near


class Traffic:
    """Pod packets from n1 to some neighbors, which return fewer."""

    def __init__(self, near: Neighborhood, neighbors: range = range(2, 3)) -> None:
        self._near = near
        self._neighbors = neighbors
        self._counts = 0, 0

    def run(self, seconds: int, *, answered: int = 10, missing: int = 10) -> None:
        """Report these numbers of packets eight times a second."""
        for _ in range(seconds * 8):
            self._counts = self._counts[0] + answered + missing, self._counts[1] + answered
            for neighbor in self._neighbors:
                self._near.sizes.neighbor_is_unbalanced(neighbor, 4, self._counts, self._near.now)
            self._near.run(0.125)


def test_a_link_with_steady_traffic_is_tested_rarely_once_its_rates_are_known() -> None:
    near = Neighborhood()
    Traffic(near).run(50)
    near.run(20)
    assert near.full_sized_at == [0.1, 2.225, 22.35, 42.475]
    assert (near.sizes.has_changes, near.sizes.get_timer()) == (False, math.inf)


@pytest.mark.parametrize(
    ("answered", "missing", "is_found"),
    [(2, 10, True), (10, 2, True), (10, 35, True), (4, 10, False), (10, 29, False)],
)
def test_a_sharp_change_of_the_traffic_brings_the_next_test_forward(
    answered: int, missing: int, is_found: bool
) -> None:
    near = Neighborhood()
    traffic = Traffic(near)
    traffic.run(6)
    near.black_holes.add(TUNNEL)
    traffic.run(4, answered=answered, missing=missing)
    assert bool(near.sizes.black_holes()) is is_found
    traffic.run(14, answered=answered, missing=missing)
    assert near.sizes.black_holes() == {2}


@pytest.mark.parametrize(("later_round_trip_s", "full_sized_pings"), [(0.3, 0), (0.45, 1)])
def test_a_routine_test_spares_a_link_with_a_queue_but_not_one_with_latency(
    later_round_trip_s: float, full_sized_pings: int
) -> None:
    near = Neighborhood()
    near.delays[2] = 0.5
    near.sizes.neighbor_is_unbalanced(2, 4, (2, 0), 0.0)
    near.run(0.1)
    near.delays[2] = later_round_trip_s
    near.run(30)
    assert (len(near.full_sized_at), near.sizes.get_timer()) == (full_sized_pings, math.inf)


def test_a_queue_does_not_end_a_test_that_follows_a_change_of_the_traffic() -> None:
    near = Neighborhood()
    traffic = Traffic(near)
    traffic.run(6)
    near.black_holes.add(TUNNEL)
    traffic.run(2, answered=0)
    near.delays[2] = 0.5
    near.sizes.neighbor_is_unbalanced(2, 4, (1140, 480), near.now)
    near.run(0.1)
    del near.delays[2]
    near.run(2)
    assert (near.sizes.black_holes(), near.full_sized_at[2]) == ({2}, 8.5)


def test_a_queue_does_not_end_a_test_whose_full_sized_pings_are_missing() -> None:
    near = Neighborhood()
    near.black_holes.add(TUNNEL)
    near.sizes.neighbor_is_unbalanced(2, 4, (2, 0), 0.0)
    near.run(0.35)
    near.delays[2] = 0.5
    near.run(0.1)
    del near.delays[2]
    near.run(2)
    assert near.sizes.black_holes() == {2}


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


def test_a_black_hole_that_returns_with_the_traffic_is_held_down() -> None:
    near = with_black_hole()
    near.black_holes.clear()
    traffic = Traffic(near)
    traffic.run(5)
    assert not near.sizes.black_holes()
    near.black_holes.add(TUNNEL)
    traffic.run(4, answered=0)
    near.black_holes.clear()
    near.run(near.policy.hold_down_s)
    assert near.sizes.black_holes() == {2}
    near.run(2)
    assert not near.sizes.black_holes()


def test_a_working_tunnel_of_the_other_family_does_not_clear_a_black_hole() -> None:
    near = with_black_hole()
    near.sizes.neighbor_is_unbalanced(2, 6, (2, 0), near.now)
    near.run(5)
    assert near.sizes.black_holes() == {2}


def test_a_tunnel_that_drops_everything_is_no_black_hole() -> None:
    near = Neighborhood()
    near.blocked.add(TUNNEL)
    Traffic(near).run(29)
    assert (near.sizes.black_holes(), near.full_sized_at) == (set(), [])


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
        sizes.neighbor_is_unbalanced(2, 4, (2, 0), now)
        sizes.handle_timer(now)
        while acks:
            sizes.acked(acks.pop(0), now)
    assert (sizes.has_changes, next(numbers) > 500) == (False, True)


@pytest.mark.parametrize(("round_trip_s", "pause_s"), [(0.2, 6), (0.5, 15), (1.5, 20)])
def test_a_narrow_link_is_tested_less_often(round_trip_s: float, pause_s: float) -> None:
    near = Neighborhood()
    near.delays[2] = round_trip_s
    near.black_holes.add(TUNNEL)
    near.sizes.neighbor_is_unbalanced(2, 4, (2, 0), 0.0)
    near.run(70)
    # The first full-sized ping waits for the acks of two small ones.
    assert near.full_sized_at[0] == pytest.approx(2 * round_trip_s)
    assert near.full_sized_at[-1] - near.full_sized_at[-2] == pytest.approx(pause_s)


def test_many_links_share_one_rate() -> None:
    near = Neighborhood(41)
    Traffic(near, range(2, 42)).run(29)
    assert sorted(set(near.full_sized_at)) == [0.1, 10.225]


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
