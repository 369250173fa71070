"""Which failures make a link count as flapping, and what finding them costs."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core.links.estimator import PROBATION_S
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import LAN, node

UNTIL_PROBATION_S = LAN.flap_hold_down_s - PROBATION_S


def advertised_outage(near: Neighborhood, seconds: float = 5.0) -> None:
    """Take the link to node 2 down, and run until it has recovered."""
    near.cut(2)
    near.update(node(1, down=[2]))
    near.run(seconds)
    near.silent.clear()
    near.run(1.5)
    near.update(node(1))
    assert not near.links.down


def busy(near: Neighborhood, seconds: int) -> None:
    for _ in range(seconds):
        near.links.neighbor_is_busy(2, near.now)
        near.run(1)


def short_outage(near: Neighborhood) -> None:
    near.silent.add(2)
    near.run(0.15)
    near.silent.clear()
    busy(near, 2)


def watched() -> Neighborhood:
    """Return a neighborhood in which node 2 carries traffic, and has lost a few pings."""
    near = Neighborhood()
    near.links.check(2, near.now)
    short_outage(near)
    return near


@pytest.mark.parametrize(
    ("up_s", "down_s", "flapping"), [(1, 5, {2}), (10, 5, {2}), (13, 5, set()), (1, 35, set())]
)
def test_a_link_is_flapping_after_a_second_outage_within_its_probation(
    up_s: float, down_s: float, flapping: set[int]
) -> None:
    near = Neighborhood()
    advertised_outage(near)
    assert not near.advertised("flapping")
    near.run(up_s)
    advertised_outage(near, down_s)
    assert near.advertised("flapping") == flapping


@pytest.mark.parametrize("hold_down_s", [4, 60])
def test_the_hold_down_has_the_configured_length(hold_down_s: float) -> None:
    near = Neighborhood()
    near.policy.hold_down_s = hold_down_s
    advertised_outage(near)
    advertised_outage(near)
    near.run(hold_down_s - 2)
    assert near.advertised("flapping") == {2}
    near.run(2.5)
    assert not near.advertised("flapping")


def test_without_a_hold_down_no_link_is_ever_advertised_as_flapping() -> None:
    near = watched()
    near.policy.hold_down_s = 0
    short_outage(near)
    advertised_outage(near)
    advertised_outage(near)
    assert not near.links.costs()


def test_repeated_partitions_make_no_link_flapping() -> None:
    near = Neighborhood(3, node(3, down=[2]))
    for _ in range(3):
        advertised_outage(near)
        assert not near.advertised("flapping")


def test_a_peer_that_restarts_repeatedly_has_no_flapping_link() -> None:
    near = Neighborhood()
    for _ in range(3):
        near.cut(2)
        near.silent.clear()
        near.run(2)
    assert (near.recovered, near.advertised("flapping")) == ([2, 2, 2], set())


def test_an_idle_link_is_released_without_any_ping() -> None:
    near = Neighborhood()
    advertised_outage(near)
    advertised_outage(near)
    near.pinged()
    near.run(LAN.flap_hold_down_s)
    assert (near.pinged(), near.advertised("flapping")) == ([], set())


def test_short_outages_keep_a_link_flapping_until_it_passes_a_probation() -> None:
    near = watched()
    for _ in range(5):
        short_outage(near)
        near.run(8)
        assert near.advertised("flapping") == {2}
    near.run(15)
    near.pinged()
    near.run(10)
    assert (near.pinged(), near.advertised("flapping")) == ([], set())


def test_random_loss_and_sudden_latency_are_no_outages() -> None:
    lossy, slow = watched(), watched()
    lossy.lossy.add(2)
    slow.delays[2] = 2.0
    for near in (lossy, slow):
        busy(near, 10)
        assert not near.advertised("flapping")


def test_one_way_traffic_costs_one_watch() -> None:
    near = Neighborhood()
    near.links.watch(2, near.now)
    busy(near, 60)
    assert 100 < len(near.pinged()) < 160


def test_a_link_without_an_outage_is_watched_only_while_pods_use_it() -> None:
    one_way = Neighborhood()
    one_way.links.watch(2, 0.0)
    busy(one_way, 2)
    for near in (one_way, watched()):
        near.run(1)
        assert near.pinged()
        near.run(4)
        assert not near.pinged()
        busy(near, 1)
        assert near.pinged()


def test_a_flapping_link_is_watched_although_pods_avoid_it() -> None:
    near = watched()
    short_outage(near)
    near.run(UNTIL_PROBATION_S)
    near.pinged()
    near.run(1)
    assert near.pinged()


def test_unbalanced_traffic_does_not_count_as_a_first_failure() -> None:
    near = Neighborhood()
    near.links.watch(2, 0.0)
    busy(near, 2)
    short_outage(near)
    assert not near.advertised("flapping")
    short_outage(near)
    assert near.advertised("flapping") == {2}


def test_an_unadvertised_outage_keeps_a_link_flapping() -> None:
    near = Neighborhood()
    advertised_outage(near)
    advertised_outage(near)
    near.run(UNTIL_PROBATION_S)
    near.cut(2)
    near.run(5)
    near.silent.clear()
    near.run(PROBATION_S)
    assert near.advertised("flapping") == {2}


def test_a_forgotten_link_has_no_history() -> None:
    near = Neighborhood()
    advertised_outage(near)
    advertised_outage(near)
    near.links.forget(2, near.now)
    near.run(0)
    assert not near.advertised("flapping")
