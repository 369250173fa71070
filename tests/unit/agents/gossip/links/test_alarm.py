"""When a sweep starts early, and when it makes the other nodes sweep too."""

from __future__ import annotations

import math

import pytest

from podwire.agents.gossip.core.links.alarm import Alarm
from tests.support.networks.gossip_links import Neighborhood


@pytest.mark.parametrize(
    ("size", "silent", "patience", "is_raised"),
    [(6, 3, 1, False), (6, 4, 1, True), (6, 4, 2, False), (20, 7, 1, False), (20, 8, 1, True)],
)
def test_many_silent_links_raise_the_alarm(size, silent, patience, is_raised) -> None:
    near = Neighborhood(size)
    alarm = Alarm(near.graph, near.links, near.policy)
    assert alarm.get_timer() == math.inf
    near.policy.patience = patience
    near.silent.update(range(2, 2 + silent))
    near.links.sweep(0.0)
    near.run(0.3)
    alarm.handle_timer(near.now)
    assert (alarm.is_raised, alarm.get_timer()) == (is_raised, math.inf)


def test_a_node_takes_part_in_one_alarm_in_15_s() -> None:
    near = Neighborhood()
    alarm = Alarm(near.graph, near.links, near.policy)
    for expected in ([2, 3, 4], [], [2, 3, 4]):
        alarm.heard_from(2, near.now)
        near.run(8)
        assert (near.pinged(), alarm.is_raised) == (expected, bool(expected))
        alarm.sweep_ended()


def test_a_sweep_skips_the_links_that_their_other_ends_are_testing() -> None:
    near = Neighborhood(68)
    alarm = Alarm(near.graph, near.links, near.policy)
    alarm.heard_from(2, 0.0)
    near.run(0.05)
    alarm.heard_from(67, near.now)
    near.run(0.1)
    assert near.pinged()[64:] == [66, 68]


def test_loss_on_another_link_postpones_the_sweep_until_the_verdict() -> None:
    near = Neighborhood()
    near.degrade(2)
    near.run(3)
    near.silent.add(3)
    near.links.check(3, near.now)
    near.run(0.6)
    assert near.links.swept_at == -math.inf
    near.run(0.1)
    assert near.links.swept_at > 0


def test_a_sweep_that_finds_loss_retries_at_the_full_rate() -> None:
    near = Neighborhood()
    near.silent.update([2, 3])
    near.links.sweep(0.0)
    near.run(0.1)
    near.silent.remove(2)
    near.run(0.54)
    assert [at for at, route in near.pings if route.target == 3] == [0, 0.2, 0.3, 0.4, 0.5, 0.6]


@pytest.mark.parametrize(
    ("silent", "is_rerouting", "is_isolated"),
    [(3, False, False), (4, True, False), (5, False, True)],
)
def test_a_node_without_any_link_waits_for_no_paths(silent, is_rerouting, is_isolated) -> None:
    near = Neighborhood(6)
    near.silent.update(range(2, 2 + silent))
    near.links.sweep(0.0)
    near.run(0.3)
    assert near.links.is_rerouting(near.now) is is_rerouting
    assert near.links.is_isolated(near.now) is is_isolated
