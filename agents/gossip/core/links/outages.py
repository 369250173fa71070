"""Watches one link for outages that are too short to be taken for a broken link.

The link is pinged steadily, and a missing ack is followed by a volley of pings.  Random loss drops
some pings of a volley, and an outage drops all of them.  Very heavy loss also does, so the link
must first have answered a whole volley.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.link import SentPing

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.link import LinkPolicy, Route

# This divides no round period, so the pings cannot keep missing a periodic outage.
PING_INTERVAL_S: Final = 0.087
# An ack is missing if it takes this much longer than the previous one.
MISSING_AFTER_S: Final = 0.02
# With a loss of 50 %, one volley in 4,000 is all answered, and one is all lost.
VOLLEY: Final = 12
VOLLEY_PAUSE_S: Final = 0.2
# This many shorter gaps are random loss, which ``link`` measures.
MAX_SHORT_GAPS: Final = 8
# The pings whose fate is open; older ones are not counted.
MAX_PENDING: Final = 256


class OutageWatch:
    """A ``PingSource``.  ``has_found_outage`` is set once an outage has begun and ended."""

    def __init__(self, route: Route, policy: LinkPolicy, now: float) -> None:
        self.route = route
        self.scheduled_at = math.inf
        self.has_found_outage = False
        # The time of the first ping since the last answered one; infinity if there is none.
        self.silent_since = math.inf
        self._policy = policy
        self._pings: deque[SentPing] = deque(maxlen=MAX_PENDING)
        self._ping_at = now
        self._round_trip_s = 0.0
        # When the newest ping that has been answered was sent.
        self._answered_until = -math.inf
        self._volley_at = -math.inf
        self._volley_remaining = 0
        self._has_answered_volley = False
        self._streak = self._gap = self._short_gaps = 0

    @property
    def has_found_random_loss(self) -> bool:
        """True if the link loses too many single pings for the watch to continue."""
        return self._short_gaps >= MAX_SHORT_GAPS

    def has_open_pings(self, sent_before: float) -> bool:
        """True if a ping from before this time has been neither answered nor counted as lost."""
        return bool(self._pings) and self._pings[0].at < sent_before

    def _next_volley_at(self) -> float:
        if self._answered_until < self._volley_at or self._answered_until == -math.inf:
            # One volley is enough for each silence.
            return math.inf
        earliest = self._volley_at + VOLLEY_PAUSE_S
        if not self._has_answered_volley:
            return max(earliest, self._answered_until)
        wait_s = self._round_trip_s + MISSING_AFTER_S * self._policy.patience
        return max(earliest, self.silent_since + wait_s)

    def get_timer(self) -> float:
        """See ``PingSource``."""
        if self._volley_remaining:
            return self._volley_at
        return min(self._ping_at, self._next_volley_at())

    def wants_ping(self, now: float) -> bool:
        """See ``PingSource``."""
        self._count_results(now)
        if self._next_volley_at() <= now:
            self._volley_at, self._volley_remaining = now, VOLLEY
        return self.get_timer() <= now

    def sent(self, now: float) -> SentPing:
        """See ``PingSource``."""
        self._volley_remaining = max(0, self._volley_remaining - 1)
        self._ping_at = now + PING_INTERVAL_S
        self.silent_since = min(self.silent_since, now)
        self._pings.append(SentPing(now))
        return self._pings[-1]

    def answered(self, ping: SentPing, now: float) -> None:
        """See ``PingSource``."""
        ping.is_answered = True
        self._round_trip_s = now - ping.at
        self._answered_until = max(self._answered_until, ping.at)
        unanswered = (each.at for each in self._pings if each.at > self._answered_until)
        self.silent_since = next(unanswered, math.inf)
        self._count_results(now)

    def _count_results(self, now: float) -> None:
        """Count pings in order.  One is lost only if a later one has overtaken it."""
        timeout_s = self._policy.timeout_s * self._policy.patience + 2 * self._round_trip_s
        while self._pings and (oldest := self._pings[0]).at <= self._answered_until:
            if oldest.is_answered:
                self._short_gaps += 0 < self._gap < VOLLEY
                self._streak, self._gap = self._streak + 1, 0
            elif now >= oldest.at + timeout_s:
                self._streak, self._gap = 0, self._gap + 1
            else:
                return
            self._pings.popleft()
            if self._streak >= VOLLEY:
                self._has_answered_volley = True
            if self._gap >= VOLLEY and self._has_answered_volley:
                self.has_found_outage = True
