"""Which links a node tests, and which results it advertises."""

from __future__ import annotations

import math

import pytest

from podwire.agents.gossip.core.links.advertiser import Advertiser
from podwire.agents.gossip.core.links.estimator import PROBATION_S, Cost
from podwire.agents.gossip.core.links.link import Route
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import DEAD, LEFT, SUSPECT, node, report


def test_a_link_that_answers_its_check_changes_nothing() -> None:
    near = Neighborhood()
    near.links.check(2, 0.0)
    assert (near.links.is_healthy(2), near.links.is_healthy(3)) == (False, True)
    near.run(5)
    assert (near.pinged(), near.answered, near.overdue) == ([2], {2}, {})
    assert (near.links.is_healthy(2), near.links.round_trip_s(2)) == (True, 0.001)
    assert (near.links.neighbors(), near.take_changes()) == ({2, 3, 4}, False)


def test_a_silent_neighbor_is_overdue_after_one_retry_and_down_after_the_timeout() -> None:
    near = Neighborhood()
    near.silent.add(2)
    near.links.check(2, 0.0)
    near.run(0.649)
    assert (near.overdue, near.links.down, near.take_changes()) == ({2: 0.1}, set(), False)
    near.run(0.001)
    assert (near.links.down, near.links.neighbors(), near.take_changes()) == ({2}, {3, 4}, True)
    assert not near.links.is_healthy(2)


def test_three_missed_pings_start_a_sweep_unless_others_accuse_the_peer() -> None:
    near, explained = Neighborhood(), Neighborhood()
    explained.accused_by_others.add(2)
    near.cut(2)
    explained.cut(2)
    assert (near.pinged(), explained.pinged()) == ([2] * 4 + [3, 4] + [2] * 3, [2] * 7)


def test_a_sweep_blames_no_peer_and_causes_no_second_sweep() -> None:
    near = Neighborhood()
    near.silent.add(3)
    near.links.sweep(0.0)
    assert near.links.is_sweeping
    near.run(0.5)
    near.links.sweep(near.now)
    assert (near.links.is_sweeping, near.take_changes()) == (True, False)
    near.run(0.5)
    assert (near.pinged(), near.overdue) == ([2, 3, 4, *[3] * 6], {})
    assert (near.links.down, near.links.is_sweeping) == ({3}, False)


@pytest.mark.parametrize("size", [1, 3])
def test_the_end_of_a_sweep_is_a_change(size) -> None:
    near = Neighborhood(size)
    near.links.sweep(0.0)
    near.run(0.01)
    assert (near.take_changes(), near.links.get_timer()) == (True, math.inf)


def test_a_sweep_pings_64_links_at_a_time_and_skips_nodes_that_are_gone_by_then() -> None:
    near = Neighborhood(69)
    near.links.sweep(0.0)
    near.run(0.05)
    assert (near.pinged(), near.links.is_sweeping) == (list(range(2, 66)), True)
    near.update(node(67, LEFT))
    near.links.has_failed(68, near.now)
    near.run(0.1)
    assert near.pings == [(0.1, Route(66)), (0.1, Route(69))]


def test_a_sweep_does_not_wait_for_a_lossy_slow_or_forgotten_link() -> None:
    near = Neighborhood(5)
    near.degrade(2)
    near.run(2)
    near.delays[3] = 0.4
    near.links.check(3, near.now)
    near.run(2)
    near.silent.update([2, 4, 5])
    near.links.sweep(near.now)
    near.run(0.1)
    near.links.forget(5, near.now)
    assert near.links.is_sweeping
    near.links.forget(4, near.now)
    assert not near.links.is_sweeping


def test_a_sweep_ends_after_one_timeout_although_an_earlier_gap_postpones_a_verdict() -> None:
    near = Neighborhood()
    near.silent.add(2)
    near.links.check(2, 0.0)
    near.run(0.45)
    near.silent.clear()
    near.run(2)
    near.silent.add(2)
    near.links.sweep(near.now)
    near.run(0.6)
    assert near.links.is_sweeping
    near.run(0.2)
    assert (near.links.is_sweeping, near.links.down) == (False, set())


# -- links that are down ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("silent", "advertised"), [({2, 3, 4}, set()), ({2, 3, 4, 5}, {2, 3, 4, 5})]
)
def test_silent_links_are_withheld_while_three_deaths_would_explain_them(
    silent, advertised
) -> None:
    near = Neighborhood(6)
    near.cut(*silent)
    assert near.links.down_links() == advertised
    assert near.links.withheld() == sorted(silent - advertised)


def test_suspected_and_failed_nodes_do_not_count_as_withheld() -> None:
    near = Neighborhood(7)
    near.cut(2, 3, 4, 5, 6)
    near.update(node(5, SUSPECT), node(6, DEAD))
    assert (near.links.withheld(), near.links.down_links()) == ([2, 3, 4], set())


@pytest.mark.parametrize("request_name", ["is_alive", "expect_down"])
def test_one_confirmed_link_takes_the_withheld_links_to_live_nodes_with_it(request_name) -> None:
    near = Neighborhood(5)
    near.cut(2, 3, 4)
    near.update(node(4, DEAD))
    getattr(near.links, request_name)(2, near.now)
    assert near.links.down_links() == {2, 3}


@pytest.mark.parametrize("is_asked_first", [False, True])
def test_a_link_that_another_node_needs_is_advertised_alone(is_asked_first: bool) -> None:
    near = Neighborhood(5)
    if is_asked_first:
        near.links.relaying_failed(2, near.now)
    near.cut(2, 3)
    if not is_asked_first:
        near.links.relaying_failed(2, near.now)
    assert (near.links.down_links(), near.links.withheld()) == ({2}, [2, 3])


def test_a_link_that_is_advertised_already_takes_no_withheld_link_with_it() -> None:
    near = Neighborhood(4, node(1, down=[2]))
    near.cut(2, 4)
    near.links.is_alive(2, near.now)
    assert near.links.down_links() == {2}


@pytest.mark.parametrize("request_name", ["is_alive", "relaying_failed"])
def test_a_confirmation_is_a_change_only_for_a_link_that_is_down(request_name) -> None:
    near = Neighborhood()
    near.cut(2)
    near.take_changes()
    confirm = getattr(near.links, request_name)
    confirm(3, near.now)
    assert not near.take_changes()
    confirm(2, near.now)
    assert near.take_changes()


@pytest.mark.parametrize("request_name", ["expect_down", "relaying_failed"])
def test_an_answer_withdraws_a_confirmation(request_name) -> None:
    near = Neighborhood()
    near.delays[2] = 0.06
    getattr(near.links, request_name)(2, 0.0)
    near.run(1)
    assert near.answered == {2}
    near.silent.add(2)
    near.links.check(2, near.now)
    near.run(1)
    assert (near.links.down, near.links.down_links()) == ({2}, set())


def test_a_sign_of_life_confirms_a_silence_but_not_a_test_that_has_not_begun() -> None:
    near = Neighborhood(4, node(1, down=[2]))
    near.silent.update([2, 4])
    near.links.check(2, 0.0)
    near.run(0.05)
    near.links.check(4, near.now)
    near.links.is_alive(2, near.now)
    near.links.is_alive(4, near.now)
    near.run(0.7)
    assert (near.links.down_links(), list(near.overdue)) == ({2}, [4])


@pytest.mark.parametrize(("at", "is_reopened"), [(2.59, False), (2.61, True)])
def test_a_sign_of_life_after_a_long_silence_reopens_the_verdict(at, is_reopened) -> None:
    near = Neighborhood()
    near.cut(2)
    near.run(at - near.now)
    near.links.is_alive(2, near.now)
    assert near.links.down == (set() if is_reopened else {2})
    near.run(0.7)
    assert near.links.down_links() == {2}


def test_a_sign_of_life_of_an_accused_neighbor_makes_up_for_the_sweep_once() -> None:
    near = Neighborhood()
    near.accused_by_others.add(2)
    near.cut(2)
    near.accused_by_others.clear()
    near.links.is_alive(2, near.now)
    assert near.links.is_sweeping
    near.run(5)
    near.links.is_alive(2, near.now)
    assert (near.links.is_sweeping, near.links.down) == (False, {2})


def test_the_link_to_a_failed_node_stays_advertised_only_if_it_was_already() -> None:
    near = Neighborhood(4, node(1, down=[2]))
    near.cut(2, 3, 4)
    near.links.is_alive(2, near.now)
    near.links.is_alive(3, near.now)
    near.links.relaying_failed(4, near.now)
    for number in (2, 3, 4):
        near.update(node(number, DEAD))
        near.links.has_failed(number, near.now)
    assert near.links.down_links() == {2}


def test_a_failed_node_is_retested_each_second_until_it_answers() -> None:
    near = Neighborhood(3, node(2, DEAD))
    near.silent.add(2)
    near.links.has_failed(2, 0.0)
    near.run(3)
    assert [time for time, _ in near.pings] == pytest.approx([1 / 3, 4 / 3, 7 / 3], abs=1e-5)
    near.silent.clear()
    near.run(2)
    assert (near.recovered, near.links.down) == ([2], set())
    near.run(PROBATION_S)
    assert near.links.get_timer() == math.inf


def test_at_most_twelve_links_a_second_are_retested_in_turn() -> None:
    near = Neighborhood(25)
    near.silent.update(range(2, 26))
    for number in range(2, 26):
        near.links.has_failed(number, 0.0)
    near.run(4.1)
    assert near.pinged() == [*range(2, 26)] * 2


def test_of_a_link_that_both_ends_report_only_one_end_sends_retests() -> None:
    reports = [node(number, down=[1]) for number in (2, 3, 4)]
    cut_off = node(7, down=range(1, 7))
    near = Neighborhood(7, *reports, cut_off)
    near.cut(2, 3, 4, 5, 7)
    near.pings.clear()
    near.run(3)
    # The lower end is responsible if the sum of the addresses is even.
    assert set(near.pinged()) == {2, 4, 5, 7}


def test_a_ping_from_a_neighbor_retests_its_link_if_it_is_down_and_was_not_just_pinged() -> None:
    near = Neighborhood()
    near.cut(2)
    near.pings.clear()
    for _ in range(3):
        near.links.heard_from(2, near.now)
        near.links.heard_from(3, near.now)
        near.run(0.06)
    assert near.pings == [(0.8, Route(2)), (0.92, Route(2))]


def test_a_link_that_recovers_retests_the_others_and_the_report_waits_for_them() -> None:
    near = Neighborhood(5)
    assert near.links.settled_at() == -math.inf
    near.cut(2, 3, 4)
    near.silent.difference_update([2, 3])
    near.links.heard_from(2, 0.8)
    # Ten answers in a row, 25 ms apart.
    first_at = 0.8 + 9 * 0.025 + 0.001
    near.run(0.23)
    assert (near.recovered, near.links.settled_at()) == ([2], pytest.approx(first_at + 0.3))
    near.pings.clear()
    near.run(0.25)
    assert near.recovered == [2, 3]
    assert near.links.settled_at() == pytest.approx(first_at + 0.226 + 0.3)
    assert 4 not in near.pinged()
    near.links.forget(4, near.now)
    assert near.links.settled_at() == -math.inf


def test_a_forgotten_link_is_neither_reported_nor_retested_nor_confirmed() -> None:
    near = Neighborhood()
    near.cut(2)
    near.links.expect_down(2, near.now)
    near.links.relaying_failed(2, near.now)
    near.take_changes()
    near.pings.clear()
    near.links.forget(2, near.now)
    assert (near.links.down, near.take_changes()) == (set(), True)
    near.run(3)
    assert near.pinged() == []
    near.cut(2)
    assert near.links.down_links() == set()


def test_a_missing_link_stays_down_without_any_ping() -> None:
    near = Neighborhood()
    links = near.links
    links.set_missing([2], 0.0)
    for request in (links.forget, links.has_failed, links.heard_from, links.is_alive, links.check):
        request(2, near.now)
        near.run(2)
        assert (links.down_links(), near.pinged()) == ({2}, [])
    links.set_missing([], near.now)
    assert links.neighbors() == {2, 3, 4}


# -- latency ---------------------------------------------------------------------------------------


def slow_neighborhood(delay_s: float) -> Neighborhood:
    near = Neighborhood(2)
    near.delays[2] = delay_s
    near.links.check(2, 0.0)
    near.run(4)
    return near


@pytest.mark.parametrize(
    ("delay_s", "is_slow", "very_slow"),
    [(0.32, False, set()), (0.33, True, set()), (0.97, True, set()), (0.98, True, {2})],
)
def test_a_link_is_slow_from_half_a_timeout_and_very_slow_from_one_and_a_half(
    delay_s, is_slow, very_slow
) -> None:
    links = slow_neighborhood(delay_s).links
    assert links.round_trip_s(2) == pytest.approx(delay_s)
    assert (links.is_slow(2), set(links.costs())) == (is_slow, very_slow)
    links.has_failed(2, 4.0)
    assert not links.is_slow(2)


@pytest.mark.parametrize(("delay_s", "very_slow"), [(0.5, {2}), (0.47, set())])
def test_a_very_slow_link_is_retested_until_its_latency_is_half_the_limit(
    delay_s, very_slow
) -> None:
    near = slow_neighborhood(1.0)
    near.take_changes()
    near.delays[2] = delay_s
    near.run(20)
    assert (near.advertised("slow"), near.take_changes()) == (very_slow, not very_slow)


def test_a_latency_that_rises_gradually_is_a_change_and_is_retested() -> None:
    near = slow_neighborhood(0.6)
    near.delays[2] = 1.0
    near.links.check(2, near.now)
    near.run(1.06)
    assert (near.advertised("slow"), near.take_changes()) == ({2}, True)
    assert near.links.get_timer() < math.inf
    near.links.forget(2, near.now)
    near.run(0)
    assert (near.advertised("slow"), near.take_changes()) == (set(), True)


def test_for_a_starved_node_no_link_counts_as_very_slow() -> None:
    near = Neighborhood(2)
    near.policy.patience, near.policy.is_starved, near.delays[2] = 2.0, True, 1.0
    near.links.check(2, 0.0)
    near.run(4)
    assert near.advertised("slow") == set()


# -- the report ------------------------------------------------------------------------------------


def advertiser_of(near: Neighborhood) -> Advertiser:
    return Advertiser(near.graph, near.policy, near.links, near.tunnels, near.sizes)


def test_changes_are_collected_for_5_ms_and_updates_keep_a_pause() -> None:
    near = Neighborhood(20)
    advertiser = advertiser_of(near)
    advertiser.collect_changes(0.0)
    assert (advertiser.update_at, advertiser.has_changes) == (math.inf, False)
    for now, monitor in ((1.0, near.links), (1.002, near.tunnels)):
        monitor.has_changes = True
        assert advertiser.has_changes
        advertiser.collect_changes(now)
        assert (advertiser.update_at, advertiser.has_changes) == (1.005, False)

    near.links.costs()[2] = Cost(is_slow=True)
    assert (advertiser.update(1.05), advertiser.update(1.1)) == (True, False)
    near.links.has_changes = True
    advertiser.collect_changes(1.1)
    assert advertiser.update_at == pytest.approx(1.05 + 0.2 + 20 * 0.005)


def test_a_report_waits_for_a_sweep_and_for_links_that_recover_together() -> None:
    near = Neighborhood()
    advertiser = advertiser_of(near)
    near.links.costs()[9] = Cost(is_slow=True)
    near.links.sweep(0.0)
    assert not advertiser.update(0.0)
    near.run(0.1)
    near.links.settled_at = lambda: 2.0
    assert (advertiser.update(1.9), advertiser.update_at) == (False, 2.0)
    assert (advertiser.update(2.0), advertiser.report) == (True, report(slow=[9]))


def test_each_link_is_reported_with_its_worst_problem() -> None:
    near = Neighborhood(6)
    near.links.down_links = lambda: frozenset([2])
    near.tunnels.without_tunnel = lambda: frozenset([2, 3])
    near.tunnels.not_forwarding = lambda: frozenset([2, 3, 4, 5])
    worst = Cost(is_lossy=True, is_slow=True)
    near.links.costs = lambda: {2: worst, 3: Cost(is_lossy=True), 4: worst}
    advertiser = advertiser_of(near)
    advertiser.update(0.0)
    expected = report(down=[2], no_tunnel=[3], lossy=[4], no_forwarding=[5], slow=[4])
    assert advertiser.report == expected


def test_a_report_omits_a_tunnel_whose_node_has_failed() -> None:
    near = Neighborhood()
    near.blocked.add(Route(2, via=2, family=4))
    near.tunnels.neighbor_is_silent(2, 4, 0.0)
    near.run(2)
    advertiser = advertiser_of(near)
    assert (advertiser.update(2.0), advertiser.report) == (True, report(no_tunnel=[2]))
    near.update(node(2, DEAD))
    assert (advertiser.update(3.0), advertiser.report) == (True, report())
