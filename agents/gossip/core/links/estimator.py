"""Estimates the round trip, the loss and the stability of one link, and reduces them to a cost.

The lost pings between two acks are one *gap*, however many they are.  A long gap after a series of
acks is an outage, unless the link is lossy.  Any other gap is random loss.

A flow that fills a queue raises the link's cost and leaves, whereupon the queue drains and would
attract it again.  A changed delay is a single step, whereas a queue keeps growing or returns.  So a
second rise in quick succession starts a *hold*, in which the cost does not fall.
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# The weight of one ack in the average loss.  A link is lossy above the first limit, which takes
# four gaps in quick succession, and clean below the second, which takes 24 acks after one gap.
WEIGHT: Final = 1 / 32
LOSSY: Final = 0.11
CLEAN: Final = 0.015
# These acks in a row also prove a link clean; with 20 % loss, one attempt in 650,000 passes.
CLEAN_STREAK: Final = 60
# Loss is forgotten after this long without a gap, and a penalty after an outage of this length.
MEMORY_S: Final = 30.0
# At any rate of random loss, at most one ping in 4,000 begins so many acks and then such a gap.
STEADY_STREAK: Final = 4
OUTAGE_GAP: Final = 10
# The penalty for a first outage: long enough to catch a link that works for 10 s at a time.
PROBATION_S: Final = 12.0
# A link's latency is the median of this many round trips, if they all contradict the cost.
ROUND_TRIPS: Final = 5
# Its jitter is the median difference between successive round trips, of which this many are kept.
MAX_ROUND_TRIPS: Final = 32
# A few round trips contradict the cost only if they miss it by this multiple of the jitter.
JITTER_MARGIN: Final = 4
# The cost ignores changes of the latency below this time, and below this share.
LATENCY_STEP_MS: Final = 1.5
LATENCY_STEP: Final = 0.1
# A rise within this time of the last one, or of a hold's end, starts a hold of this length.
SUCCESSION_S: Final = 10.0
HOLD_S: Final = 40.0
# A held cost rises to this multiple of the latency, or growing queues would keep trading places.
OVERSHOOT: Final = 2
# A round trip of this many timeouts takes a large share of the time to refute a suspicion.
SLOW_TIMEOUTS: Final = 1.5


def _median(values: list[float]) -> float:
    """Return the middle value; of an even number of values, the higher of the two."""
    return sorted(values)[len(values) // 2]


class Cost(NamedTuple):
    """What it costs to use a link that is up; the default is that of an ordinary link.

    ``round_trip_ms`` is 0 unless paths follow latency.
    """

    round_trip_ms: int = 0
    is_lossy: bool = False
    # The link has had repeated outages, and is in its hold-down time.
    is_flapping: bool = False
    # The longest recent round trip has exceeded SLOW_TIMEOUTS, and not yet fallen to half of that.
    is_slow: bool = False


class Estimator:
    """The quality of one link.  ``loss`` is the share of round trips that fail."""

    def __init__(self, policy: LinkPolicy) -> None:
        self.cost = Cost()
        self.loss = 0.0
        # The measured round trip, which is part of the cost only if paths follow latency.
        self.latency_ms = 0
        # The acks since the last gap, and the longest gap since the link was last clean.
        self.streak = 0
        self.longest_gap_s = 0.0
        self.lost_at = -math.inf
        # The link is watched for short outages during the probation that ends at this time.
        self.probation_until = -math.inf
        # Until when an outage counts as repeated, when loss was last seen, and when the hold ends.
        self._penalty_until = self._doubted_at = self._held_until = -math.inf
        self._round_trips_ms: list[float] = []
        self._policy = policy

    # -- round trip --------------------------------------------------------------------------------

    def add_round_trip(self, seconds: float, peak_s: float, now: float) -> None:
        """Take the round trip of an ack, and the longest recent one."""
        if self._policy.is_starved:
            return
        limit_s = SLOW_TIMEOUTS * self._policy.timeout_s / (2 if self.cost.is_slow else 1)
        self.cost = self.cost._replace(is_slow=peak_s > limit_s)
        self._round_trips_ms = [*self._round_trips_ms, 1000 * seconds][-MAX_ROUND_TRIPS:]
        if evidence_ms := self._evidence_of_change():
            latency_ms = _median(evidence_ms)
            self.latency_ms = round(latency_ms) if latency_ms > LATENCY_STEP_MS else 0
        if self._policy.measures_latency:
            self.cost = self.cost._replace(round_trip_ms=self._damped_latency_ms(now))

    def _damped_latency_ms(self, now: float) -> int:
        """Return the round trip to advertise, and start a hold if it has risen again."""
        cost_ms = self.cost.round_trip_ms
        if self.latency_ms <= cost_ms or len(self._round_trips_ms) <= ROUND_TRIPS:
            return cost_ms if now < self._held_until else self.latency_ms
        is_repeated = now < self._held_until + SUCCESSION_S
        self._held_until = now + HOLD_S if is_repeated else now
        return self.latency_ms * (OVERSHOOT if is_repeated else 1)

    def _evidence_of_change(self) -> list[float]:
        """Return the round trips that prove the cost wrong, if there are any.

        A few prove a step that is much larger than the jitter.  A smaller step takes all that are
        kept, because chance does not put so many on the same side of the cost.
        """
        kept, recent = self._round_trips_ms, self._round_trips_ms[-ROUND_TRIPS:]
        if len(recent) < ROUND_TRIPS or not self._differs(_median(recent)):
            return []
        jitter_ms = _median([abs(one - other) for one, other in itertools.pairwise(kept)])
        # The spread covers a queue, and jitter that has only just begun.
        if self._distance_ms(recent) > max(JITTER_MARGIN * jitter_ms, 1000 * self.spread_s):
            return recent
        if len(kept) == MAX_ROUND_TRIPS and self._distance_ms(kept) > self._step_ms:
            return kept
        return []

    def _distance_ms(self, round_trips_ms: list[float]) -> float:
        """Return how far the cost is outside the range of some round trips; negative inside."""
        known_ms = self.latency_ms
        return max(min(round_trips_ms) - known_ms, known_ms - max(round_trips_ms))

    @property
    def spread_s(self) -> float:
        """How much the last round trips differ, as they do behind other packets in a queue."""
        recent_ms = self._round_trips_ms[-ROUND_TRIPS:] or [0.0]
        return (max(recent_ms) - min(recent_ms)) / 1000

    @property
    def is_latency_uncertain(self) -> bool:
        """True if there are too few round trips, or the last one contradicts the cost."""
        return len(self._round_trips_ms) < ROUND_TRIPS or self._differs(self._round_trips_ms[-1])

    @property
    def _step_ms(self) -> float:
        return max(LATENCY_STEP_MS, LATENCY_STEP * self.latency_ms)

    def _differs(self, round_trip_ms: float) -> bool:
        return abs(round_trip_ms - self.latency_ms) > self._step_ms

    # -- loss --------------------------------------------------------------------------------------

    def add_ack(self) -> None:
        """Count an ack, in the order of the pings."""
        self.streak += 1
        self.loss *= 1 - WEIGHT
        if 0 < self.loss < CLEAN or (self.cost.is_lossy and self.streak >= CLEAN_STREAK):
            self._forget_loss()

    def add_gap(self, pings: int, seconds: float, now: float) -> None:
        """Count the lost pings before an ack."""
        if pings >= OUTAGE_GAP and self.streak >= STEADY_STREAK and not self.cost.is_lossy:
            self.add_outage(now - seconds, now)
        else:
            self.loss += WEIGHT
            self.longest_gap_s = max(self.longest_gap_s, seconds)
            self.lost_at = self._doubted_at = now
            if self.loss >= LOSSY:
                self.assume_lossy()
            self.start_probation(now)
            if pings > 1:
                # Without a volley, this may have been a first outage.
                self._penalty_until = self.probation_until
        self.streak = 0

    def doubt(self, now: float) -> None:
        """Take note of a lost packet that was none of the link's own pings."""
        self.loss = max(self.loss, WEIGHT)
        self._doubted_at = now
        self.start_probation(now)

    def assume_lossy(self) -> None:
        """Rate the link as lossy until acks prove it clean."""
        self.loss = max(self.loss, LOSSY)
        self.cost = self.cost._replace(is_lossy=True)

    @property
    def is_loss_uncertain(self) -> bool:
        """True between the limits, and if a lossy link does better than its loss suggests."""
        if self.cost.is_lossy:
            return self.streak * max(self.loss, LOSSY) > 1
        return self.loss > 0

    def _forget_loss(self) -> None:
        self.loss = self.longest_gap_s = 0.0
        self.cost = self.cost._replace(is_lossy=False)

    # -- penalty -----------------------------------------------------------------------------------

    def start_probation(self, now: float) -> None:
        """Have the link watched for outages that are too short to take it down."""
        self.probation_until = max(self.probation_until, now + PROBATION_S)

    def add_outage(self, began_at: float, now: float) -> None:
        """Count an outage that has ended."""
        if not self._policy.hold_down_s:
            return
        is_repeated = self.cost.is_flapping or began_at < self._penalty_until
        penalty_s = self._policy.hold_down_s if is_repeated else PROBATION_S
        self._penalty_until = self.probation_until = now + penalty_s
        self.cost = self.cost._replace(is_flapping=is_repeated)

    # -- time --------------------------------------------------------------------------------------

    @property
    def has_history(self) -> bool:
        """True while ``expire`` has something to forget."""
        return self.loss > 0 or self.probation_until > -math.inf

    def expire(self, now: float) -> None:
        """Forget the evidence that has become too old."""
        if now >= self._doubted_at + MEMORY_S:
            self._forget_loss()
        if now >= self.probation_until:
            self._penalty_until = self.probation_until = -math.inf
            self.cost = self.cost._replace(is_flapping=False)
