"""Holds the cost of a link whose queue fills, so that a flow does not chase its own queue.

A flow that fills a queue raises the link's cost, and leaves.  The queue then drains, and the flow
would return.  A change of a link's delay is a single step, whereas a queue keeps moving.  So the
third change of the latency in quick succession starts a *hold*:

- The link costs its latency without the queue, plus a penalty that never falls.  The penalty has a
  few coarse steps, so that links with full queues do not keep overtaking each other.
- While the load lasts, the first rise of another link of the node starts the same hold there.
  The flow would then fill one queue after another, so the remaining links get the penalty too.
- If the queue overflows, paths avoid the link like a flapping one, with either metric.

Only the flow's return can show whether the link has recovered.  So a hold ends a while after the
queue last grew, and sooner if the node's load has ended.  The next hold is long only if the load
is evidently the cause, because its end is then the only sign of a recovery:

- The queue first grew with a new flow, which still runs.  Otherwise the link itself has changed.
- The round trip was steady during the hold.  Jitter or a slow neighbor keeps it moving.
- The queue is too long to consist of gossip's own packets.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.gossip.core.links.estimator import Cost


class _Hold(NamedTuple):
    """A hold ends after the first time without a queue, or the second without load either."""

    under_load_s: float
    without_load_s: float


# The load may only have moved to a path that avoids this node, or paused.
SHORT_HOLD: Final = _Hold(40, 10)
LONG_HOLD: Final = _Hold(320, 40)
# The changes that prove a queue, each within this time and two round trips of the previous one.
CHANGES: Final = 3
SUCCESSION_S: Final = 5.0
# Within this time after a hold, fewer changes prove that the queue has returned.
RELAPSE_S: Final = 30.0
RELAPSE_CHANGES: Final = 2
# A queue's delay is rounded up to one of these penalties.  A shorter delay than the least is noise.
PENALTIES_MS: Final = (64, 512, 2048, 8192)
MIN_QUEUE_MS: Final = 16
# Only a link's own queue earns the highest penalty.  A tie there would send the flow back to a link
# with a queue of seconds, and no later growth of that queue could move it again.
MAX_ASSUMED_QUEUE_MS: Final = PENALTIES_MS[-2]
# On a narrow link, a full-sized ping alone can cause a shorter queue than this.
MIN_LONG_QUEUE_MS: Final = 250
# This many round trips of a hold show whether it was steady.
MAX_ROUND_TRIPS: Final = 32
# With this many held links, a node stops looking for a wider one.
MAX_TRIED_LINKS: Final = 2
# A hold does not end while the queue is this long, and loss is then taken for its overflow.
STANDING_QUEUE_MS: Final = 1000
# If a link goes down with such a queue, its acks have only become too late to count.
OVERFLOW_MS: Final = 3000
# The load is averaged over this time.  Its lowest value in two such periods is the background.
LOAD_MEMORY_S: Final = 2.0
BACKGROUND_PERIOD_S: Final = 8.0
# The load that filled a queue has ended when this share of it is left above the background.  A
# flow's first burst overstates it, whereas a long hold must not mistake other traffic for the flow.
ENDED_SHARE: Final = 0.25
LONG_ENDED_SHARE: Final = 0.75
# A smaller rise above the background is no new flow.
NEW_FLOW: Final = 1.1
# Fewer packets each second are no load.
MIN_LOAD: Final = 1.0


class Load:
    """The rate of the pod packets that a node exchanges with all its neighbors."""

    def __init__(self) -> None:
        # The queue that these packets were last found to fill.
        self.filled: Queue | None = None
        self._totals: dict[int, int] = {}
        self._rate = self._rate_at = 0.0
        # The lowest rates of the previous period and of the current one.
        self._lowest = (0.0, 0.0)
        self._period_until = -math.inf

    def observe(self, family: int, packets: int, now: float) -> None:
        """Take the packets that the tunnel of an IP family has carried so far."""
        new = max(0, packets - self._totals.get(family, 0))
        self._totals[family] = packets
        rate = self.packets_each_s(now) + new / LOAD_MEMORY_S
        if now >= self._period_until:
            self._lowest, self._period_until = (self._lowest[1], rate), now + BACKGROUND_PERIOD_S
        self._lowest = self._lowest[0], min(self._lowest[1], rate)
        self._rate, self._rate_at = rate, now

    def packets_each_s(self, now: float) -> float:
        """Return the recent rate."""
        return self._rate * math.exp(min(0.0, self._rate_at - now) / LOAD_MEMORY_S)

    def background(self, now: float) -> float | None:
        """Return the rate before a flow that has just begun, or None if there is no such flow."""
        lowest = min(self._lowest)
        return lowest if self.packets_each_s(now) > NEW_FLOW * lowest else None


class Queue:
    """What the changes of one link's latency reveal about its queue."""

    def __init__(self, latency_ms: int) -> None:
        self.is_held = False
        self._latency_ms = latency_ms
        # The current succession of changes: their number, their range, and when it ends.
        self._changes = 0
        self._empty_ms = self._full_ms = latency_ms
        self._succession_until = -math.inf
        self._has_overflowed = False
        self._hold = SHORT_HOLD
        self._relapse_until = -math.inf
        # The round trips of the current or last hold, by their end, after the queue had settled.
        self._round_trips_ms: dict[float, float] = {}
        self._background: float | None = None
        self._ended_below = 0.0
        self._seen_at = self._loaded_at = -math.inf

    @property
    def penalty_ms(self) -> int:
        """What a hold adds to the link's latency."""
        queue_ms = min(self._full_ms - self._empty_ms, PENALTIES_MS[-1])
        return min(each for each in PENALTIES_MS if each >= queue_ms)

    def is_moving(self, now: float) -> bool:
        """True if another change of the latency would add to the evidence of a queue."""
        return not self.is_held and now < self._succession_until

    def applied_to(self, cost: Cost, *, uses_latency: bool) -> Cost:
        """Return the cost to advertise instead of a measured one."""
        if not self.is_held:
            return cost
        if uses_latency:
            cost = cost._replace(round_trip_ms=self._empty_ms + self.penalty_ms)
        return cost._replace(is_flapping=cost.is_flapping or self._has_overflowed)

    def add_round_trip(self, round_trip_ms: float, ended_at: float) -> None:
        """Take a single round trip, which shows jitter that the latency hides."""
        if not self.is_held:
            return
        if ended_at < self._seen_at + SUCCESSION_S:
            self._round_trips_ms.clear()
        elif len(self._round_trips_ms) < MAX_ROUND_TRIPS:
            self._round_trips_ms[ended_at] = round_trip_ms

    def update(self, latency_ms: int, load: Load, now: float) -> None:
        """Take the link's measured latency, and end a hold that is over."""
        if latency_ms != self._latency_ms:
            self._add_change(latency_ms, load, now)
        if not self.is_held:
            return
        if latency_ms - self._empty_ms > STANDING_QUEUE_MS:
            self._seen_at = now
        if self._has_load(load, now):
            self._loaded_at = now
        hold = self._hold
        idle_since = max(self._seen_at, self._loaded_at)
        if now >= min(self._seen_at + hold.under_load_s, idle_since + hold.without_load_s):
            self.is_held = self._has_overflowed = False
            self._relapse_until = now + RELAPSE_S

    def note_failure(self, *, is_down: bool) -> None:
        """Take note that the link is lossy or down, which a full queue explains."""
        least_ms = OVERFLOW_MS if is_down else STANDING_QUEUE_MS
        if self.is_held and self._latency_ms - self._empty_ms >= least_ms:
            self._has_overflowed = True

    def _add_change(self, latency_ms: int, load: Load, now: float) -> None:
        before_ms, self._latency_ms = self._latency_ms, latency_ms
        if not self.is_held and now >= self._succession_until:
            self._changes = 0
            self._empty_ms = self._full_ms = before_ms
        self._empty_ms = min(self._empty_ms, latency_ms)
        self._full_ms = max(self._full_ms, latency_ms)
        if max(before_ms, latency_ms) - self._empty_ms < MIN_QUEUE_MS:
            return
        self._changes += 1
        has_risen = latency_ms > before_ms
        if has_risen or not self.is_held:
            self._seen_at = now
        self._succession_until = now + SUCCESSION_S + 2 * self._full_ms / 1000
        if not self.is_held:
            self._consider_hold(load, now, has_risen=has_risen)

    def _consider_hold(self, load: Load, now: float, *, has_risen: bool) -> None:
        is_relapse, other = now < self._relapse_until, load.filled
        if self._changes == 1 and not is_relapse:
            self._background = load.background(now)
            self._ended_below = self._share_of_load(ENDED_SHARE, load, now)
        if has_risen and other is not None and other.is_held and other._has_load(load, now):
            assumed_ms = min(other._full_ms - other._empty_ms, MAX_ASSUMED_QUEUE_MS)
            self._full_ms = max(self._full_ms, self._empty_ms + assumed_ms)
            self._background, self._ended_below = other._background, other._ended_below
        elif self._changes < (RELAPSE_CHANGES if is_relapse else CHANGES):
            return
        self.is_held, self._hold, load.filled = True, SHORT_HOLD, self
        if is_relapse and self._is_caused_by(load, now):
            self._hold = LONG_HOLD
            self._ended_below = self._share_of_load(LONG_ENDED_SHARE, load, now)

    def _is_caused_by(self, load: Load, now: float) -> bool:
        has_new_flow = self._background is not None and self._has_load(load, now)
        is_long = self._full_ms - self._empty_ms >= MIN_LONG_QUEUE_MS
        return has_new_flow and is_long and self._was_steady()

    def _was_steady(self) -> bool:
        """True if the queue stayed empty or full for most of the last hold."""
        ordered_ms = sorted(self._round_trips_ms.values()) or [self._empty_ms]
        shortest_ms, median_ms = ordered_ms[0], ordered_ms[len(ordered_ms) // 2]
        return median_ms - shortest_ms <= max(MIN_QUEUE_MS, shortest_ms - self._empty_ms)

    def _share_of_load(self, share: float, load: Load, now: float) -> float:
        background = self._background or 0.0
        return background + share * (load.packets_each_s(now) - background)

    def _has_load(self, load: Load, now: float) -> bool:
        return load.packets_each_s(now) > max(self._ended_below, MIN_LOAD)


def penalty_of_untried_links_ms(queues: Iterable[Queue]) -> int:
    """Return what to add to the latency of a node's links that are not held."""
    penalties_ms = [queue.penalty_ms for queue in queues if queue.is_held]
    return max(penalties_ms) if len(penalties_ms) >= MAX_TRIED_LINKS else 0
