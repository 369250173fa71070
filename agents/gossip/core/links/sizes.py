"""Finds MTU black holes: the links that drop only large packets.

If a neighbor returns fewer pod packets than it is sent, it gets a full-sized ping and a small one
in its tunnel.  If only the small ones are answered, time after time, the link is a black hole.  It
is then retested until it works, even when no traffic uses it any more.

Healthy TCP also returns fewer packets.  So a link that has passed is tested again soon only if its
traffic changes sharply, as when a transfer stalls.  Otherwise it gets a rare *routine* test.  That
ends without a full-sized ping if the traffic fills a queue: the link is evidently transmitting the
packets, and is so narrow that the ping's delay could make TCP time out.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.estimator import PROBATION_S
from podwire.agents.gossip.core.links.link import Route

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# The acks of small pings, without one of a full-sized ping, that prove a black hole.  If half of
# all round trips fail, chance explains that in six of a million tests.
BLACK_HOLE_ACKS: Final = 12
# The pause between two routine tests.
ROUTINE_PAUSE_S: Final = 20.0
# The traffic has changed if a rate differs by more than this factor between two such periods.
CHANGE_FACTOR: Final = 3
RATE_PERIOD_S: Final = 2.0
# The least pause between two tests of a link.  It grows with the round trip, which spares
# narrow links, and with the number of links under test, which bounds the rate of a node.
MIN_SIZE_PAUSE_S: Final = 2.0
MAX_SIZE_PAUSE_S: Final = 20.0
SIZE_PAUSE_ROUND_TRIPS: Final = 30
SIZE_PAUSE_EACH_TEST_S: Final = 0.25
# The pings of a test whose acks still count; a full-sized one can be slower than later small ones.
MAX_SIZE_PINGS: Final = 2 * BLACK_HOLE_ACKS


@dataclass(slots=True)
class _Traffic:
    """The rates of the pod packets in one tunnel."""

    # When the current period began, and the packets sent and received until then.
    since: float
    counts: tuple[int, int]
    # The responses per second in the last period, and the missing ones.
    rates: tuple[float, ...] = ()

    def update(self, counts: tuple[int, int], now: float) -> bool:
        """Take the counters, and return whether they end a period that was unlike the last one."""
        period_s = now - self.since
        if period_s < RATE_PERIOD_S:
            return False
        sent, received = counts[0] - self.counts[0], counts[1] - self.counts[1]
        before, self.rates = self.rates, (received / period_s, max(0, sent - received) / period_s)
        self.since, self.counts = now, counts
        pairs = zip(before, self.rates, strict=False)
        return any(max(pair) > CHANGE_FACTOR * min(pair) for pair in pairs)


@dataclass(slots=True)
class _SizeTest:
    """The full-sized pings in one tunnel."""

    traffic: _Traffic
    # The earliest time for the next pings.
    due_at: float
    routine_at: float = -math.inf
    is_wanted: bool = False
    is_routine: bool = True
    pinged_at: float = -math.inf
    # The acks of small pings since the last ack of a full-sized one.
    small_acks: int = 0
    recovered_at: float = -math.inf
    # The last two round trips.  The shorter one counts, because a stall can explain the other.
    round_trips_s: tuple[float, float] = (0.0, 0.0)
    # When each unanswered ping was sent, and whether it is full-sized, by sequence number.
    pings: dict[int, tuple[float, bool]] = field(default_factory=dict)

    @property
    def has_failed(self) -> bool:
        return self.small_acks >= BLACK_HOLE_ACKS

    @property
    def is_active(self) -> bool:
        return self.is_wanted or self.small_acks > 0

    @property
    def timer(self) -> float:
        """When the next pings are due, or else when the test is forgotten."""
        if self.is_active:
            return self.due_at
        return max(self.due_at, self.traffic.since + ROUTINE_PAUSE_S)


class SizeMonitor:
    """Finds the links that drop only large packets; ``has_changes`` is set when those change.

    ``send`` transmits a ping, which is full-sized if its second argument is True, and returns its
    sequence number.  The ack has the ping's size, so one end tests both directions.  A small ping
    follows each full-sized one, and only its ack makes the next pair follow soon.  So the pings
    cannot fill a queue, and their fate says nothing about whether the link is up.
    """

    def __init__(
        self,
        graph: Graph,
        policy: LinkPolicy,
        links: LinkMonitor,
        send: Callable[[Route, bool], int],
    ) -> None:
        self.has_changes = False
        self._graph = graph
        self._policy = policy
        self._links = links
        self._send = send
        # At most one test for each neighbor and IP family.
        self._tests: dict[Route, _SizeTest] = {}
        self._due_at = math.inf

    def black_holes(self) -> frozenset[int]:
        """Return the neighbors whose tunnels pass small pings, but no full-sized ones."""
        return frozenset(route.via for route, test in self._tests.items() if test.has_failed)

    def neighbor_is_unbalanced(
        self, neighbor: int, family: int, counts: tuple[int, int], now: float
    ) -> None:
        """Take the pod packets sent to and received from a neighbor that may be losing some."""
        route = Route(neighbor, neighbor, family)
        test = self._tests.get(route)
        if test is None:
            test = self._tests[route] = _SizeTest(_Traffic(now, counts), now)
        if test.traffic.update(counts, now):
            test.is_wanted, test.is_routine = True, False
        elif not test.is_active and now >= max(test.due_at, test.routine_at):
            # It starts at once, to meet the queue of the packets that have just been sent.
            test.is_wanted = test.is_routine = True
        self._due_at = min(self._due_at, test.timer)

    def acked(self, seq: int, now: float) -> None:
        """Handle an ack, which may be that of another kind of ping."""
        test = next((test for test in self._tests.values() if seq in test.pings), None)
        if test is None:
            return
        sent_at, is_full_sized = test.pings.pop(seq)
        had_failed = test.has_failed
        test.round_trips_s = test.round_trips_s[1], now - sent_at
        test.due_at = test.pinged_at + self._pause_s(test)
        if is_full_sized or self._has_met_queue(test):
            test.small_acks = 0
            # A change can be seen only once the rates are known.
            test.routine_at = now + ROUTINE_PAUSE_S if test.traffic.rates else now
            test.pings.clear()
            if had_failed:
                test.recovered_at = now
        elif not had_failed:
            test.small_acks += 1
            if not test.has_failed:
                test.due_at = test.pinged_at + self._retry_s
            elif now - test.recovered_at < PROBATION_S:
                # A full queue can drop only large packets too, and drains during each detour.
                test.due_at += self._policy.hold_down_s
        self.has_changes = self.has_changes or test.has_failed != had_failed
        self._due_at = min(self._due_at, test.timer)

    @property
    def _retry_s(self) -> float:
        return self._policy.retry_s * self._policy.patience

    def _has_met_queue(self, test: _SizeTest) -> bool:
        """True if the second ack of a routine test shows that the first one waited in a queue."""
        first_s, second_s = test.round_trips_s
        return test.is_routine and test.small_acks == 1 and first_s - second_s > self._retry_s

    def _pause_s(self, test: _SizeTest) -> float:
        for_link_s = min(MAX_SIZE_PAUSE_S, SIZE_PAUSE_ROUND_TRIPS * min(test.round_trips_s))
        return max(MIN_SIZE_PAUSE_S, for_link_s, SIZE_PAUSE_EACH_TEST_S * len(self._tests))

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        return self._due_at

    def handle_timer(self, now: float) -> None:
        """Send the pings that are due, and forget the tests that have no reason any more."""
        if now < self._due_at:
            return
        for route, test in list(self._tests.items()):
            if route.via not in self._graph.nodes or route.via in self._links.down:
                del self._tests[route]
                self.has_changes = self.has_changes or test.has_failed
            elif test.timer <= now and test.is_active:
                self._ping(route, test, now)
            elif test.timer <= now:
                del self._tests[route]
        self._due_at = min((test.timer for test in self._tests.values()), default=math.inf)

    def _ping(self, route: Route, test: _SizeTest, now: float) -> None:
        # A test begins with a small ping alone, whose ack waits until a burst has left the queue.
        # If that ack is late, a second one tells a queue from latency.
        is_late = test.small_acks == 1 and test.round_trips_s[1] > self._retry_s
        sizes = [True] if test.small_acks and not (is_late and test.is_routine) else []
        if not test.has_failed:
            sizes.append(False)
        for is_full_sized in sizes:
            test.pings[self._send(route, is_full_sized)] = now, is_full_sized
            self._links.charge_ping()
        test.pings = dict(list(test.pings.items())[-MAX_SIZE_PINGS:])
        test.is_wanted, test.pinged_at, test.due_at = False, now, now + self._pause_s(test)
