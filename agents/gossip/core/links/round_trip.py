"""Estimates how long a link's acks may take."""

from __future__ import annotations

import math
from typing import Final

# The share of the longest recent round trip that is remembered after a shorter one.
MEMORY: Final = 0.95
# The quick acks in a row after which a link's latency is considered gone.
QUICK_ACKS: Final = 3
# A queue fills again after it has drained.  So a delay that was taken for a failure is allowed for
# during this time, up to this length; a longer one would slow the detection of a real failure.
FALSE_ALARM_S: Final = 120.0
MAX_FALSE_ALARM_DELAY_S: Final = 1.0


class RoundTrip:
    """``seconds`` follows the longest recent round trip; one below ``quick_s`` is negligible."""

    def __init__(self, quick_s: float) -> None:
        self.seconds = 0.0
        self._quick_s = quick_s
        self._quick_acks = 0
        # When a sudden delay was seen that has not been checked yet.
        self._delayed_at = math.inf
        self._false_alarm_s = 0.0
        self._false_alarm_until = -math.inf

    @property
    def allowance_s(self) -> float:
        """The delay that a timeout has to allow for."""
        return max(self.seconds, self._false_alarm_s)

    @property
    def is_negligible(self) -> bool:
        """True if there is nothing to remember about the link's latency."""
        return self.allowance_s < self._quick_s

    def note_false_alarm(self, delay_s: float, now: float) -> None:
        """Record that the link was taken for down although all its pings were only delayed."""
        self._false_alarm_s = min(delay_s, MAX_FALSE_ALARM_DELAY_S)
        self._false_alarm_until = now + FALSE_ALARM_S

    def add(self, sent_at: float, now: float) -> bool:
        """Take an ack, and return whether it is so surprising that another ping should follow.

        A ping may have waited for ARP, or for a busy peer.  So a sudden delay is forgotten if the
        next ping returns quickly.
        """
        sample_s = now - sent_at
        is_quick, was_quick = sample_s < self._quick_s, self.seconds < self._quick_s
        self._quick_acks = self._quick_acks + 1 if is_quick else 0
        is_check = sent_at >= self._delayed_at
        if is_check:
            self._delayed_at = math.inf
        if is_quick and (is_check or self._quick_acks >= QUICK_ACKS):
            self.seconds = sample_s
        else:
            self.seconds = max(sample_s, self.seconds * MEMORY)
        if now > self._false_alarm_until:
            self._false_alarm_s = 0.0
        if was_quick and not is_quick:
            self._delayed_at = now
            return True
        return is_quick and self.seconds >= self._quick_s
