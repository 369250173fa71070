"""Decides when the map rechecks a cluster, and when it starts a round; see ``pace``.

In a *round*, the nodes follow flows and review cluster DNS.  That costs more than a recheck, so it
follows changes and failures, and becomes rarer while the cluster is quiet.
"""

from __future__ import annotations

import math

from podwire.map.core import pace


class Schedule:
    """The times of the last change and of the work since; all are those of the event loop."""

    def __init__(self, slowdown: int = 1) -> None:
        """Prepare it; without a change, rounds are ``slowdown`` times rarer than usual."""
        self._slowdown = slowdown
        self._failures_interval_s = pace.FAILURES_ROUND_INTERVAL_S
        if slowdown > 1:
            # A lesson's fault drops packets all the time, and a round would stall its page.
            self._failures_interval_s = pace.MAX_ROUND_INTERVAL_S
        self._changed_at = -math.inf
        self._rechecked_at = -math.inf
        self._round_at = -math.inf
        # What has happened since the last round.
        self._has_changed = False
        self._has_failures = False

    def changed(self, now: float) -> None:
        """Record a change of the cluster."""
        self._changed_at = now
        self._has_changed = True

    def forget_changes(self) -> None:
        """Assume that the cluster has been quiet for a long time."""
        self._changed_at = -math.inf

    def failed(self) -> None:
        """Record that packets were dropped or calls have failed."""
        self._has_failures = True

    def rechecked(self, now: float) -> None:
        """Record a poll that has also read unchanged machines."""
        self._rechecked_at = now

    def is_recheck_due(self, now: float, *, has_timers: bool) -> bool:
        """Return whether to poll although nothing has been reported."""
        # Constant changes of one machine must not keep the others from being read.
        if now - self._rechecked_at >= pace.MAX_RECHECK_S:
            return True
        since = max(self._rechecked_at, self._changed_at)
        return now - since >= pace.recheck_after_s(since - self._changed_at, has_timers=has_timers)

    def are_failures_due(self, now: float) -> bool:
        """Return whether failures have waited long enough for a round."""
        return self._has_failures and now - self._round_at >= self._failures_interval_s

    def take_round(self, now: float, *, is_unconfirmed: bool) -> bool:
        """Return whether a poll starts a round, and if so, record it."""
        is_old = now - self._round_at >= pace.round_after_s(now - self._changed_at, self._slowdown)
        if not (self._has_changed or is_unconfirmed or is_old or self.are_failures_due(now)):
            return False
        self._round_at = now
        self._has_changed = False
        self._has_failures = False
        return True
