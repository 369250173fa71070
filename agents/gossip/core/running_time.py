"""A member's clock, which advances only while its process runs.

A process that was starved of CPU time finds its timers expired and the responses to its pings
unread.  If that time counted, it would suspect members that responded in time.
"""

from __future__ import annotations

import math
from typing import Final

from podwire.agents.gossip.core.host_load import HostLoad

# Timers are often a few milliseconds late.  A delay of this length means that the process did not
# run.
STALL_S: Final = 0.1
# To read what has arrived during a stall, before any timer counts as expired.
READING_S: Final = 0.05
# A timer is due although the sums of its time differ in the last digit.
ROUNDING_S: Final = 1e-6
# Recent stalls add up to at most this, and count half after this much running time.
MAX_RECENT_STALLS_S: Final = 2.0
STALL_HALF_LIFE_S: Final = 4.0
# A process that has missed time shares a busy host with its peers, which then answer late.  Each
# second of recent stalls extends the links' timeouts by this factor.
PATIENCE_EACH_STALL_S: Final = 3.0
# Longer recent stalls distort the round trips that the process measures.
STARVED_S: Final = 1 / 6


class RunningTime:
    """Converts the clock's time; ``missed_s`` is how long the process did not run in all."""

    def __init__(self, now: float) -> None:
        self.missed_s = 0.0
        self.host_load = HostLoad()
        self._last = now
        self._timer = math.inf
        self._stalls_s = 0.0
        self._stalled_at = now

    @property
    def recent_stalls_s(self) -> float:
        """How much time the process has missed lately, which shows how busy its host is."""
        return self._stalls_s * math.pow(0.5, (self._last - self._stalled_at) / STALL_HALF_LIFE_S)

    @property
    def patience(self) -> float:
        """The factor by which a lack of CPU time may delay the answers of peers."""
        return max(1 + PATIENCE_EACH_STALL_S * self.recent_stalls_s, self.host_load.slowdown)

    @property
    def is_starved(self) -> bool:
        """True if the process has lately missed too much time to trust its own measurements."""
        return self.recent_stalls_s > STARVED_S

    @property
    def last(self) -> float:
        """The member's time of its last input."""
        return self._last

    def convert(self, now: float) -> float:
        """Return the time of an input; it never goes back, not even if the clock does."""
        time = now - self.missed_s
        if time < self._last:
            time = self._last
            self.missed_s = now - time
        if time - self._timer > STALL_S:
            # Shortly before the timer that should have woken the process.
            stall_s = time - max(self._last, self._timer)
            self._stalls_s = min(MAX_RECENT_STALLS_S, self.recent_stalls_s + stall_s)
            self._stalled_at = self._last
            time = max(self._last, self._timer - READING_S)
            self.missed_s = now - time
        elif self._timer - time < ROUNDING_S:
            time = max(time, self._timer)
        self._last = max(self._last, time)
        return self._last

    def follow(self, now: float) -> float:
        """Return the clock's time unchanged, as memberlist takes it, but for rounding."""
        self._last = self._timer if 0 < self._timer - now < ROUNDING_S else now
        return self._last

    def set_timer(self, at: float) -> float:
        """Note the next timer; returns its time on the clock."""
        self._timer = at
        return at + self.missed_s
