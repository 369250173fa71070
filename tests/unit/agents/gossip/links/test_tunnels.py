"""When a node blames a tunnel or a relay, and when something else explains their silence."""

from __future__ import annotations

import math

import pytest

from podwire.agents.gossip.core.links.link import Route
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import DEAD, SUSPECT, drain, node, record

TUNNEL = Route(target=2, via=2, family=4)
RELAYED = Route(target=3, via=2, family=4)


def verdicts(near: Neighborhood) -> tuple[set[int], set[int]]:
    return near.tunnels.without_tunnel(), near.tunnels.not_forwarding()


def routes(near: Neighborhood) -> list[Route]:
    return [route for _, route in drain(near.pings)]


def with_blocked_tunnel(*records) -> Neighborhood:
    near = Neighborhood(3, *records)
    near.blocked.add(TUNNEL)
    near.tunnels.neighbor_is_silent(2, 4, 0.0)
    return near


def with_blocked_relay(*records) -> Neighborhood:
    """Return n1, which reaches n3 through n2."""
    near = Neighborhood(3, node(1, down=[3]), *records)
    near.blocked.add(RELAYED)
    near.tunnels.neighbor_is_busy(2, 4, 0.0)
    return near


def test_a_working_tunnel_costs_one_ping_for_each_test() -> None:
    near = Neighborhood()
    for _ in range(2):
        near.tunnels.neighbor_is_silent(2, 4, near.now)
        near.tunnels.neighbor_is_silent(2, 4, near.now)
        near.run(2)
        assert (routes(near), near.take_changes()) == ([TUNNEL], False)


def test_a_tunnel_is_blamed_after_two_timeouts_and_retested_until_it_works() -> None:
    near = with_blocked_tunnel()
    near.run(1.29)
    assert (verdicts(near), near.take_changes()) == ((set(), set()), False)
    assert routes(near).count(Route(2)) == 1
    near.run(0.02)
    assert (verdicts(near), near.take_changes(), near.notified) == (({2}, set()), True, [])

    near.pings.clear()
    near.run(2.5)
    assert (near.pings, near.take_changes()) == ([(2.3, TUNNEL), (3.3, TUNNEL)], False)
    near.blocked.clear()
    near.pings.clear()
    near.run(2)
    assert (verdicts(near), near.take_changes(), routes(near)) == ((set(), set()), True, [TUNNEL])
    assert near.tunnels.get_timer() == math.inf


def test_a_tunnel_that_answers_only_a_retry_has_its_link_measured_once() -> None:
    near = with_blocked_tunnel()
    near.links.neighbor_is_busy(2, 0.0)
    near.run(0.15)
    near.blocked.clear()
    near.run(2)
    assert routes(near).count(Route(2)) > 20
    near.tunnels.neighbor_is_silent(2, 4, near.now)
    near.run(2)
    assert routes(near) == [TUNNEL]


def test_the_test_of_a_tunnel_allows_for_the_latency_of_its_link() -> None:
    near = Neighborhood()
    near.delays[2] = 0.3
    near.links.check(2, 0.0)
    near.run(2)
    near.pings.clear()
    near.tunnels.neighbor_is_silent(2, 4, near.now)
    near.run(2)
    assert routes(near) == [TUNNEL]


def test_a_tunnel_is_not_blamed_for_a_silent_link_or_a_missing_tunnel_address() -> None:
    silent = with_blocked_tunnel()
    silent.silent.add(2)
    busy = with_blocked_tunnel()
    busy.run(1.2)
    busy.links.measure(2, busy.now)
    own_shared = with_blocked_tunnel(record(3, meta=node(1).meta))
    other_shared = with_blocked_tunnel(record(3, meta=node(2).meta))
    for near in (silent, busy, own_shared, other_shared):
        near.run(3)
        assert verdicts(near) == (set(), set())


def test_only_the_link_is_tested_if_it_is_down() -> None:
    near = Neighborhood(5)
    near.links.down.add(4)
    near.tunnels.neighbor_is_silent(4, 4, 0.0)
    near.run(0)
    assert routes(near) == [Route(4)]


def with_blocked_tunnel_on_lossy_link() -> Neighborhood:
    near = Neighborhood(3)
    near.degrade(2)
    near.blocked.add(TUNNEL)
    near.tunnels.neighbor_is_silent(2, 4, near.now)
    return near


def test_the_tunnel_of_a_lossy_link_is_blamed_after_many_ordinary_acks() -> None:
    near = with_blocked_tunnel_on_lossy_link()
    near.run(1.8)
    assert verdicts(near) == (set(), set())
    near.run(3)
    assert (verdicts(near), near.links.lossy, near.notices) == (({2}, set()), {2}, [])
    near.blocked.clear()
    near.run(3)
    assert verdicts(near) == (set(), set())


def test_the_tunnel_of_a_lossy_link_is_not_blamed_for_a_cut() -> None:
    near = with_blocked_tunnel_on_lossy_link()
    near.run(1)
    near.silent.add(2)
    near.run(6)
    near.pings.clear()
    near.run(3)
    assert verdicts(near) == (set(), set())
    assert TUNNEL not in routes(near)


def test_a_tunnel_stays_blamed_when_its_link_becomes_lossy() -> None:
    near = with_blocked_tunnel()
    near.run(2)
    near.degrade(2)
    near.tunnels.drop_meaningless_tests()
    assert verdicts(near) == ({2}, set())


def test_a_verdict_ends_when_its_node_fails() -> None:
    near = with_blocked_tunnel()
    near.run(2)
    near.take_changes()
    near.tunnels.drop_meaningless_tests()
    assert verdicts(near) == ({2}, set())
    near.update(node(2, DEAD))
    near.tunnels.drop_meaningless_tests()
    assert (verdicts(near), near.take_changes()) == ((set(), set()), True)


def test_the_nodes_behind_a_busy_relay_are_pinged_in_turn_one_in_each_interval() -> None:
    near = Neighborhood(6, node(1, down=[3, 4, 5, 6]), node(4, SUSPECT))
    for _ in range(8):
        near.tunnels.drop_meaningless_tests()
        near.tunnels.neighbor_is_busy(2, 6, near.now)
        near.run(0.5)
    targets = [3, 5, 6, 3]
    assert near.pings == [(at, Route(target, 2, 6)) for at, target in enumerate(targets)]


def test_a_neighbor_that_is_no_relay_is_not_tested() -> None:
    for near in (Neighborhood(4), Neighborhood(4, node(1, down=[3]))):
        near.tunnels.neighbor_is_busy(4, 4, 0.0)
        near.run(1)
        assert near.pings == []


def test_a_relay_is_asked_to_test_its_next_link_and_is_blamed_after_four_timeouts() -> None:
    near = with_blocked_relay(node(4, down=[1]))
    near.run(2.59)
    assert (verdicts(near), near.notified) == ((set(), set()), [RELAYED])
    near.tunnels.neighbor_is_busy(2, 4, near.now)
    near.run(1.1)
    assert (verdicts(near), near.notified) == ((set(), {2}), [RELAYED] * 2)
    assert set(routes(near)) == {RELAYED, Route(2)}


@pytest.mark.parametrize(
    "explanation",
    [
        node(2, down=[3]),
        node(3, no_tunnel=[2]),
        node(2, lossy=[1]),
        node(2, slow=[3]),
        node(2, SUSPECT),
        node(3, SUSPECT),
        node(2, DEAD),
    ],
)
def test_a_relay_is_not_blamed_if_a_report_explains_the_failure_in_time(explanation) -> None:
    near = with_blocked_relay()
    near.run(1)
    near.update(explanation)
    near.run(3)
    assert verdicts(near) == (set(), set())


def test_a_relay_with_a_slow_next_link_gets_ten_seconds() -> None:
    near = with_blocked_relay(node(3, slow=[2]))
    near.run(9.9)
    assert verdicts(near) == (set(), set())
    near.run(0.2)
    assert verdicts(near) == (set(), {2})


def test_a_late_answer_through_a_relay_does_not_start_a_measurement() -> None:
    near = with_blocked_relay()
    near.run(0.15)
    near.blocked.clear()
    near.run(2)
    assert routes(near).count(Route(2)) == 1
