"""Finds MTU black holes: the links that drop only large packets.

If a neighbor's responses to pod packets are missing, it gets a full-sized ping and a small one in
its tunnel.  If only the small ones are answered, time after time, the link is a black hole.  It is
then retested until it works, even when no traffic uses it any more.

A full-sized ping occupies a narrow link for long, so ``traffic`` asks for one only if responses
have become fewer than usual.  A one-way flow never has any, and gets a rare *routine* test.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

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
ROUTINE_PAUSE_S: Final = 6.0
# The least pause between two tests of a link.  It grows with the time that the pings occupy a
# narrow link, and with the number of links under test, which bounds the rate of a node.
MIN_SIZE_PAUSE_S: Final = 2.0
MAX_SIZE_PAUSE_S: Final = 20.0
SIZE_PAUSE_TRANSMISSIONS: Final = 100
SIZE_PAUSE_EACH_TEST_S: Final = 0.25
# The pings of a test whose acks still count; a full-sized one can be slower than later small ones.
MAX_SIZE_PINGS: Final = 2 * BLACK_HOLE_ACKS


@dataclass(slots=True)
class _SizeTest:
    """The full-sized pings in one tunnel."""

    # The earliest time for the next pings.
    due_at: float
    is_wanted: bool = False
    pinged_at: float = -math.inf
    # The acks of small pings since the last ack of a full-sized one.
    small_acks: int = 0
    # By how much the last two acks were late.  The lesser counts, as a stall can explain the other.
    transmissions_s: tuple[float, ...] = ()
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
        return max(self.due_at, self.pinged_at + ROUTINE_PAUSE_S)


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

    def responses_are_missing(
        self, neighbor: int, family: int, now: float, *, is_usual: bool
    ) -> None:
        """Test the tunnel to a neighbor, unless that ``is_usual`` and it has passed lately."""
        route = Route(neighbor, neighbor, family)
        if not is_usual or route not in self._tests:
            test = self._tests.setdefault(route, _SizeTest(now))
            test.is_wanted = True
            self._due_at = min(self._due_at, test.timer)

    def acked(self, seq: int, now: float) -> None:
        """Handle an ack, which may be that of another kind of ping."""
        route = next((route for route, test in self._tests.items() if seq in test.pings), None)
        if route is None:
            return
        test = self._tests[route]
        sent_at, is_full_sized = test.pings.pop(seq)
        had_failed = test.has_failed
        transmission_s = now - sent_at - self._links.latency_s(route.via)
        test.transmissions_s = (*test.transmissions_s[-1:], transmission_s)
        test.due_at = test.pinged_at + self._pause_s(test)
        if is_full_sized:
            test.small_acks = 0
            test.pings.clear()
        elif not had_failed:
            test.small_acks += 1
            if not test.has_failed:
                test.due_at = test.pinged_at + self._policy.retry_s * self._policy.patience
        self.has_changes = self.has_changes or test.has_failed != had_failed
        self._due_at = min(self._due_at, test.timer)

    def _pause_s(self, test: _SizeTest) -> float:
        transmission_s = min(test.transmissions_s, default=0.0)
        for_link_s = min(MAX_SIZE_PAUSE_S, SIZE_PAUSE_TRANSMISSIONS * transmission_s)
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
        for is_full_sized in (True,) if test.has_failed else (True, False):
            test.pings[self._send(route, is_full_sized)] = now, is_full_sized
        test.pings = dict(list(test.pings.items())[-MAX_SIZE_PINGS:])
        test.is_wanted, test.pinged_at, test.due_at = False, now, now + self._pause_s(test)
