"""Sends the pings that links want, and hands each ack to its link."""

from __future__ import annotations

import heapq
import itertools
import math
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links.link import MAX_ROUND_TRIP_S
from podwire.agents.gossip.core.prober import PROBE_SEQUENCES

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.links.link import Link, Route, SentPing


class Pinger:
    """Drives links.  ``send`` transmits a ping with a sequence number along a route.

    Each link has an observer, which is called whenever the link may have changed.
    """

    def __init__(self, send: Callable[[Route, int], None]) -> None:
        self._send = send
        self._observers: dict[Link, Callable[[Link, float], None]] = {}
        # The pings of the last MAX_ROUND_TRIP_S, oldest first.
        self._pending: dict[int, tuple[Link, SentPing]] = {}
        self._due: list[tuple[float, int, Link]] = []
        self._order = itertools.count()
        self._count = 0

    def next_seq(self) -> int:
        """Return a sequence number that no probe uses."""
        self._count += 1
        return PROBE_SEQUENCES + self._count % PROBE_SEQUENCES

    def add(self, link: Link, observer: Callable[[Link, float], None]) -> None:
        """Start driving a link."""
        self._observers[link] = observer

    def remove(self, link: Link) -> None:
        """Stop driving a link, and ignore its outstanding acks."""
        self._observers.pop(link, None)
        link.scheduled_at = math.inf

    def schedule(self, link: Link) -> None:
        """Follow a link's timer; call it after each request to the link."""
        at = link.get_timer()
        if at != link.scheduled_at and link in self._observers:
            link.scheduled_at = at
            if at < math.inf:
                heapq.heappush(self._due, (at, next(self._order), link))

    def acked(self, seq: int, now: float) -> None:
        """Handle an ack."""
        found = self._pending.pop(seq, None)
        if found is not None and found[0] in self._observers:
            link, ping = found
            link.answered(ping, now)
            self._report(link, now)

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        while self._due and self._due[0][0] != self._due[0][2].scheduled_at:
            heapq.heappop(self._due)
        return self._due[0][0] if self._due else math.inf

    def handle_timer(self, now: float) -> None:
        """Send the pings that are due."""
        while self.get_timer() <= now:
            _, _, link = heapq.heappop(self._due)
            link.scheduled_at = math.inf
            if link.wants_ping(now):
                seq = self.next_seq()
                self._pending[seq] = link, link.sent(now)
                self._send(link.route, seq)
            self._report(link, now)
        self._forget_old_pings(now)

    def _forget_old_pings(self, now: float) -> None:
        expired = []
        for seq, (_, ping) in self._pending.items():
            if now - ping.at <= MAX_ROUND_TRIP_S:
                break
            expired.append(seq)
        for seq in expired:
            del self._pending[seq]

    def _report(self, link: Link, now: float) -> None:
        self.schedule(link)
        self._observers[link](link, now)
