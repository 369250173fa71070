"""How long kube-proxy pauses between two syncs; pure.

A change after an idle period is applied immediately; those of a rollout are batched (kubernetes,
pkg/util/async/bounded_frequency_runner.go).
"""

from __future__ import annotations

from typing import Final, NamedTuple

# A pause is at least this many times as long as the sync before it: with little CPU time, nodes
# make fewer syncs of more changes.
PER_SYNC: Final = 4.0
# While changes continue, each pause grows by this factor.  That applies to endpoints only:
# a changed service interrupts an extended pause.
GROWTH: Final = 2.0
# Up to this, which is also how late the last change of a roll-out may come; upstream's
# minSyncPeriod is 1 s.
MAX_GROWN_S: Final = 0.5
MAX_S: Final = 1.0


class Rest(NamedTuple):
    """Seconds to rest in any case, and how many more if no service changes."""

    least_s: float
    more_s: float


class Pause:
    """The rests of one kube-proxy."""

    def __init__(self, min_s: float) -> None:
        self._min_s = min_s
        self._grown_s = min_s

    def after(self, took_s: float, *, at_once: bool) -> Rest:
        """The rest after a sync; ``at_once`` if a change was waiting for it."""
        self._grown_s = min(self._grown_s * GROWTH, MAX_GROWN_S) if at_once else self._min_s
        least_s = min(max(self._min_s, PER_SYNC * took_s), MAX_S)
        return Rest(least_s, max(0.0, self._grown_s - least_s))
