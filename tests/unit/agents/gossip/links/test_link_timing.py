"""The exact times and counts behind the verdict on one link."""

from __future__ import annotations

import math

import pytest

from podwire.agents.gossip.core.links.link import Link, Route
from podwire.agents.gossip.core.links.pinger import Pinger
from podwire.agents.gossip.core.links.policy import LinkPolicy
from podwire.agents.gossip.core.prober import PROBE_SEQUENCES
from podwire.agents.gossip.core.settings import PROFILES
from tests.support.networks.gossip_links import DOWN, LOSSY, UP, state_of


def new_link(**policy) -> Link:
    """Return a link with a timeout of 6.5 s: it retries after 1 s."""
    return Link(Route(2), LinkPolicy(6.5, **policy))


def unanswered_pings(link: Link) -> tuple[list[float], float]:
    """Return the times of the pings until a silent link is down, and the time of that verdict."""
    times = []
    while link.get_timer() < math.inf:
        now = link.get_timer()
        if link.wants_ping(now):
            times.append(link.sent(now).at)
    assert state_of(link) is DOWN
    return times, now


def play(link: Link, results: str, start: float = 0.0) -> float:
    """Send a ping in each second, "+" answered and "-" lost; return when all are counted."""
    for step, result in enumerate(results):
        ping = link.sent(start + step)
        if result == "+":
            link.answered(ping, ping.at)
    end = start + len(results) + 7
    link.wants_ping(end)
    return end


def test_the_timeout_follows_the_probe_timeout_but_has_a_minimum() -> None:
    timeouts = [LinkPolicy.of(PROFILES[name]).timeout_s for name in ("fast", "lan", "wan")]
    assert timeouts == pytest.approx([0.26, 0.65, 3.9])
    assert [LinkPolicy(1, patience).is_host_busy for patience in (1.5, 1.51)] == [False, True]


@pytest.mark.parametrize(
    ("patience", "round_trip_s", "first_times", "down_at"),
    [
        (1, 0, [10, 11, 12], 16.5),
        (2, 0, [10, 12, 14], 23),
        (1, 3, [10, 14, 15], 22.5),
        (1, 16, [10, 27, 29], 48.5),
    ],
)
def test_retries_and_the_verdict_allow_for_the_host_s_load_and_the_latency(
    patience, round_trip_s, first_times, down_at
) -> None:
    link = new_link(patience=patience)
    link.round_trip_s = round_trip_s
    link.check(10.0)
    link.check(10.5)
    times, verdict_at = unanswered_pings(link)
    assert (times[:3], verdict_at, link.overdue_at) == (first_times, down_at, math.inf)


def test_a_ping_is_overdue_after_one_retry_and_its_round_trip() -> None:
    link = new_link(patience=2)
    link.round_trip_s = 3
    assert link.overdue_at == math.inf
    link.sent(10.0)
    link.check(10.5)
    assert (link.overdue_at, link.get_timer()) == (15, 15)


@pytest.mark.parametrize(("gap", "retries"), [(1, 18), (3, 34), (30, 100)])
def test_a_link_that_has_lost_pings_may_be_silent_for_longer(gap, retries) -> None:
    link = Link(Route(2), LinkPolicy(timeout_s=3.25))
    now = play(link, "+" + "-" * gap + "+")
    link.check(now)
    times, verdict_at = unanswered_pings(link)
    assert (times[1] - now, verdict_at - now) == (0.5, 3.25 + 0.5 * retries)


def test_a_missing_answer_counts_as_lost_only_after_the_timeout() -> None:
    link = new_link()
    link.sent(0.0)
    link.answered(link.sent(1.0), 1.0)
    assert (link.get_timer(), link.wants_ping(6.49), link.estimate.loss) == (6.5, False, 0)
    link.wants_ping(6.5)
    assert link.estimate.loss > 0


@pytest.mark.parametrize(("start", "answers"), [(52.0, 10), (52.5, 3)])
def test_a_link_needs_ten_answers_to_recover_and_three_after_eight_timeouts(start, answers) -> None:
    link = new_link()
    link.check(0.0)
    unanswered_pings(link)
    now = play(link, "+" * (answers - 1), start)
    assert (state_of(link), link.get_timer() < math.inf) == (DOWN, True)
    play(link, "+", now)
    assert state_of(link) is UP


def test_a_link_that_loses_a_ping_while_it_recovers_is_lossy() -> None:
    link = new_link()
    link.take_down(0.0)
    play(link, "+-+")
    assert state_of(link) is LOSSY


def test_a_reopened_link_forgets_its_silence() -> None:
    link = new_link()
    link.check(0.0)
    unanswered_pings(link)
    link.reopen(20.0)
    assert (state_of(link), link.get_timer()) == (UP, 20)
    play(link, "+", 20.0)
    assert (state_of(link), link.get_timer() < math.inf) == (UP, False)


def test_an_ack_counts_once_for_ten_seconds_and_not_after_its_link_was_removed() -> None:
    sent, answers = [], []
    pinger = Pinger(lambda route, seq: sent.append(seq))
    links = [new_link() for _ in range(3)]
    for link in links:
        pinger.add(link, lambda link, now: answers.append(link.answered_at == now))
        link.take_down(0.0)
        link.check(1.0)
        pinger.schedule(link)
    pinger.handle_timer(1.0)
    assert (len(set(sent)), min(sent) >= PROBE_SEQUENCES) == (3, True)

    answers.clear()
    pinger.remove(links[0])
    pinger.handle_timer(11.0)
    for seq in (sent[0], sent[1], sent[1]):
        pinger.acked(seq, 11.0)
    pinger.remove(links[1])
    pinger.schedule(links[1])
    pinger.handle_timer(11.01)
    pinger.acked(sent[2], 11.01)
    assert (answers, pinger.get_timer()) == ([True], math.inf)


# -- pod packets -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("stream_until", "is_steady", "patience", "loss", "down_at"),
    [
        pytest.param(9.8, True, 1, 0, 12.6, id="hurried"),
        pytest.param(9.8, False, 1, 0, 16.5, id="occasional packets"),
        pytest.param(9.6, True, 1, 0, 16.5, id="a stream that has ended"),
        pytest.param(9.8, True, 2, 0, 23, id="busy host"),
        pytest.param(9.8, True, 1, 0.1, 16.5, id="known loss"),
    ],
)
def test_only_the_end_of_a_steady_stream_hurries_the_verdict(
    stream_until, is_steady, patience, loss, down_at
) -> None:
    link = new_link(patience=patience)
    link.estimate.loss = loss
    link.note_pod_packets(stream_until, is_steady=is_steady)
    link.check(10.0)
    assert unanswered_pings(link)[1] == pytest.approx(down_at)


def test_a_link_is_slow_instead_of_down_while_pod_packets_arrive() -> None:
    link = new_link()
    link.sent(0.0)
    for now in range(5, 100, 5):
        link.note_pod_packets(now, is_steady=False)
        link.wants_ping(now + 4.9)
    assert (state_of(link), link.estimate.cost.is_slow) == (UP, True)
    assert unanswered_pings(link)[1] == 95 + 6.5


# -- the round trip --------------------------------------------------------------------------------


def estimates(*samples: float) -> list[tuple[float, bool]]:
    """Return the estimate after each round trip, and whether another ping should follow."""
    link, results = new_link(), []
    for step, sample_s in enumerate(samples):
        link.answered(link.sent(8.0 * step), 8.0 * step + sample_s)
        results.append((round(link.round_trip_s, 6), link.get_timer() < math.inf))
    return results


def test_a_sudden_delay_is_checked_and_forgotten_if_the_next_ack_is_quick() -> None:
    assert estimates(0.25, 0.5, 0.25) == [(0.25, False), (0.5, True), (0.25, False)]


def test_a_confirmed_delay_fades_slowly() -> None:
    assert estimates(4, 1, 1, 5) == [(4, True), (3.8, False), (3.61, False), (5, False)]


@pytest.mark.parametrize(("ping", "state"), [(0, UP), (1, DOWN)])
def test_a_link_is_up_with_one_ack_only_if_its_first_ping_was_merely_late(ping, state) -> None:
    link = new_link()
    pings = [link.sent(10.0), link.sent(11.0)]
    link.wants_ping(16.5)
    link.answered(pings[ping], 18.0)
    assert (state_of(link), link.was_only_late) == (state, state is UP)


def test_a_link_that_is_down_counts_the_late_acks_of_its_recent_pings() -> None:
    link = new_link()
    link.sent(0.0)
    link.take_down(0.0)
    pings = [link.sent(now) for now in (100.0, 101.0, 102.0)]
    for ping in pings:
        assert state_of(link) is DOWN
        link.answered(ping, 103.0)
    assert state_of(link) is UP
