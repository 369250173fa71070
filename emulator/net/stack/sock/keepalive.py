"""TCP keepalive: detects a dead peer of an idle connection (RFC 9293 section 3.8.4)."""

from __future__ import annotations


class Keepalive:
    """When to probe: after ``idle_s`` without a segment, then each ``interval_s``.

    The peer is gone when it has not answered ``count`` probes.
    """

    __slots__ = ("_count", "_idle_s", "_interval_s", "at", "unanswered")

    def __init__(self, idle_s: float, interval_s: float, count: int, *, now: float) -> None:
        self._idle_s = idle_s
        self._interval_s = interval_s
        self._count = count
        self.unanswered = 0
        self.at = now + idle_s

    def heard(self, now: float) -> None:
        """A segment has arrived."""
        self.unanswered = 0
        self.at = now + self._idle_s

    def has_lost_peer(self, now: float) -> bool:
        """It is time for a probe; True if enough of them had no answer."""
        if self.unanswered >= self._count:
            return True
        self.unanswered += 1
        self.at = now + self._interval_s
        return False
