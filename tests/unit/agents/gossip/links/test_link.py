"""The verdict on one link, for wires with chosen loss and latency."""

from __future__ import annotations

import heapq
import math
import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.links.link import Link, Route
from podwire.agents.gossip.core.links.pinger import Pinger
from podwire.agents.gossip.core.links.policy import LinkPolicy
from podwire.agents.gossip.core.settings import GossipSettings
from tests.support.networks.gossip_links import DOWN, UP, state_of

if TYPE_CHECKING:
    from collections.abc import Callable


class Wire:
    """One link; ``round_trip`` returns the delay of a ping's ack, or None if it is lost."""

    def __init__(self, round_trip: Callable[[], float | None]) -> None:
        self.round_trip = round_trip
        self.now = 0.0
        self.pings = 0
        self.policy = LinkPolicy.of(GossipSettings())
        self.link = Link(Route(1), self.policy)
        self.changes: list[tuple[float, str]] = []
        self._acks: list[tuple[float, int]] = []
        self._pinger = Pinger(self._send)
        self._pinger.add(self.link, self._observe)

    @property
    def states(self) -> list[str]:
        return [state for _, state in self.changes]

    def _send(self, route: Route, seq: int) -> None:
        self.pings += 1
        if (delay_s := self.round_trip()) is not None:
            heapq.heappush(self._acks, (self.now + delay_s, seq))

    def _observe(self, link: Link, now: float) -> None:
        if state_of(link) is not (self.states or [UP])[-1]:
            self.changes.append((now, state_of(link)))

    def run(self, checks: int, pause_s: float = 1.0) -> None:
        """Check the link repeatedly."""
        for _ in range(checks):
            self.link.check(self.now)
            self._pinger.schedule(self.link)
            self._run_until(self.now + pause_s)

    def _run_until(self, end: float) -> None:
        while True:
            ack_at = self._acks[0][0] if self._acks else math.inf
            self.now = max(self.now, min(ack_at, self._pinger.get_timer(), end))
            if self.now >= end:
                return
            if ack_at <= self.now:
                self._pinger.acked(heapq.heappop(self._acks)[1], self.now)
            self._pinger.handle_timer(self.now)


def test_a_check_of_a_working_link_is_one_ping() -> None:
    wire = Wire(lambda: 0.001)
    wire.run(5)
    assert (wire.pings, wire.states) == (5, [])


def test_a_silent_link_is_down_after_the_timeout_and_then_gets_one_ping_for_each_check() -> None:
    wire = Wire(lambda: None)
    wire.run(1)
    assert wire.changes == [(pytest.approx(0.65), DOWN)]
    before = wire.pings
    wire.run(5)
    assert wire.pings == before + 5


def test_a_busy_host_extends_the_timeout() -> None:
    wire = Wire(lambda: None)
    wire.policy.patience = 3.0
    wire.run(3)
    assert wire.changes == [(pytest.approx(1.95), DOWN)]


@pytest.mark.parametrize(("silent_s", "answers"), [(3, 10), (30, 3)])
def test_a_link_needs_fewer_answers_to_recover_after_a_long_silence(
    silent_s: int, answers: int
) -> None:
    wire = Wire(lambda: None)
    wire.run(silent_s)
    wire.round_trip, before = (lambda: 0.001), wire.pings
    wire.run(1)
    assert (wire.states, wire.pings - before) == ([DOWN, UP], answers)


def test_one_answer_does_not_revive_a_link() -> None:
    wire = Wire(lambda: None)
    wire.run(2)
    answers = iter([0.001])
    wire.round_trip = lambda: next(answers, None)
    wire.run(3)
    assert wire.states == [DOWN]


def test_a_short_outage_is_not_loss() -> None:
    wire = Wire(lambda: None if wire.now < 0.55 else 0.001)
    wire.run(5)
    assert wire.states == []


@pytest.mark.parametrize("seed", range(5))
def test_latency_with_jitter_is_not_loss(seed: int) -> None:
    rng = random.Random(seed)
    wire = Wire(lambda: rng.uniform(0.05, 0.6))
    wire.run(600, pause_s=0.1)
    assert (wire.states, wire.link.estimate.lost_at) == ([], -math.inf)


def test_a_link_with_more_latency_than_the_timeout_is_up_once_its_acks_arrive() -> None:
    wire = Wire(lambda: 3.0)
    wire.run(60)
    assert wire.states == [DOWN, UP]
    # The first ack, and then those of enough further pings.
    assert wire.changes[-1][0] <= 2 * 3.0 + 0.5


def test_pings_that_waited_for_arp_do_not_make_a_link_slow() -> None:
    wire = Wire(lambda: max(0.001, 3.5 - wire.now))
    wire.run(4)
    assert wire.states == [DOWN, UP]
    assert wire.link.round_trip_s < 0.01


def test_a_cut_is_found_quickly_again_once_the_latency_is_gone() -> None:
    wire = Wire(lambda: 0.5)
    wire.run(10)
    wire.round_trip = lambda: 0.001
    wire.run(1)
    wire.round_trip = lambda: None
    wire.run(1)
    assert wire.changes == [(pytest.approx(11.65, abs=0.01), DOWN)]
