"""Decides from pings whether one link is up, lossy or down.

A link is pinged only on request, and then for as long as its state is in doubt:

- **Silence.**  Unanswered pings are repeated.  If none is answered within the timeout, the link is
  down.  It is up again after several answers in a row.
- **Loss.**  Unanswered pings between two answered ones are a gap, however many they are, so a short
  outage does not look like loss.  After a gap the link is measured: each further gap raises a
  score, and each answer lowers it a little.  The link becomes lossy at the upper bound of the
  score, and the measurement ends at the lower one.  A lossy link must answer many pings in a row to
  be up again, which keeps routes from flapping.
- **Latency.**  A late answer is an answer.  It extends the timeout, so a slow link is up.
"""

from __future__ import annotations

import enum
import math
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.links.round_trip import RoundTrip

if TYPE_CHECKING:
    from podwire.agents.gossip.core.settings import GossipSettings

# A link's timeout is somewhat longer than a probe's, but long enough for a busy host.
TIMEOUT_FACTOR: Final = 1.3
MIN_TIMEOUT_S: Final = 0.26
# The repetitions of an unanswered ping within the timeout, and the pings of a measurement.
RETRIES: Final = 6.5
MEASURING_PINGS: Final = 26
# A gap outweighs this many answers, so the score rises if more than 11 % of the pings are lost.
GAP_SCORE: Final = 8
LOSSY_SCORE: Final = 4 * GAP_SCORE
CLEAN_SCORE: Final = -2 * GAP_SCORE
# The answers in a row after which a link that was down is up.  After a short silence, a few could
# be luck on a very lossy link.  A silence of LONG_SILENCE timeouts makes that unlikely.
RECOVERY_ANSWERS: Final = 10
RECOVERY_ANSWERS_AFTER_LONG_SILENCE: Final = 3
LONG_SILENCE: Final = 8
# The answers in a row after which a lossy link is pinged quickly, to see whether it has recovered.
PROMISING_ANSWERS: Final = 2
# More patience than this means that the host is overloaded.
BUSY_PATIENCE: Final = 1.5
# The pings that a link remembers, and so the longest silence of a very lossy link, in retries.
MAX_PENDING: Final = 100
# An ack counts until this long after its ping, which is also memberlist's TCP timeout.
MAX_ROUND_TRIP_S: Final = 10.0


class LinkState(enum.Enum):
    """The verdict on a link."""

    UP = enum.auto()
    LOSSY = enum.auto()
    DOWN = enum.auto()


class Route(NamedTuple):
    """The path of a ping to ``target``.

    With ``via``, it goes through the tunnel of an IP ``family`` to that neighbor, which is the
    target or a relay.
    """

    target: int
    via: int = 0
    family: int = 0


@dataclass(slots=True)
class LinkPolicy:
    """What the links of one node share.

    ``patience`` multiplies the timeouts on a busy host.  ``clean_answers`` is how many
    answers in a row prove that a link is not lossy.  ``hold_down_s`` is how long paths avoid a
    flapping link.
    """

    timeout_s: float
    patience: float = 1.0
    clean_answers: int = 0
    hold_down_s: float = 0.0
    measures_latency: bool = False

    @classmethod
    def of(cls, settings: GossipSettings) -> LinkPolicy:
        """Return the policy that follows from the protocol's timers."""
        timeout_s = max(MIN_TIMEOUT_S, TIMEOUT_FACTOR * settings.probe_timeout_s)
        return cls(
            timeout_s,
            hold_down_s=settings.flap_hold_down_s,
            measures_latency=settings.measures_latency,
        )

    @property
    def retry_s(self) -> float:
        """The time after which an unanswered ping is repeated."""
        return self.timeout_s / RETRIES

    @property
    def is_host_busy(self) -> bool:
        """True if a lack of CPU time can explain long round trips."""
        return self.patience > BUSY_PATIENCE

    @property
    def quick_s(self) -> float:
        """A shorter round trip is negligible."""
        return self.retry_s / 2


@dataclass(slots=True, eq=False)
class SentPing:
    """One ping of a link."""

    at: float
    is_answered: bool = False


class Link:
    """The state of one route.  Its owner sends a ping whenever ``wants_ping`` is True.

    ``tolerance`` multiplies the silence after which the link is down.
    """

    def __init__(self, route: Route, policy: LinkPolicy, tolerance: float = 1.0) -> None:
        self.route = route
        self.state = LinkState.UP
        self.round_trip = RoundTrip(policy.quick_s)
        self.pinged_at = -math.inf
        self.answered_at = -math.inf
        # The time of the first ping since the last answer.
        self.silent_since: float | None = None
        # The time for which the pinger has scheduled this link.
        self.scheduled_at = math.inf
        self._policy = policy
        self.tolerance = tolerance
        self._pings: deque[SentPing] = deque(maxlen=MAX_PENDING)
        # When the newest ping that has been answered was sent.
        self._answered_until = -math.inf
        self._requested_at: float | None = None
        # Sweeps test many links, and retry half as often.
        self._is_sparing = False
        self._score: int | None = None
        self._is_strict = False
        self._recovery_answers = RECOVERY_ANSWERS
        self._streak = 0
        self._gap = 0
        self._longest_gap = 0

    # -- requests ----------------------------------------------------------------------------------

    def check(self, now: float, *, sparingly: bool = False) -> None:
        """Ping until there is an answer or the link is down; a link that is down gets one ping."""
        is_retrying = self.silent_since is not None and not self._is_down_and_silent
        if self._requested_at is None and not is_retrying:
            self._requested_at = now
            self._is_sparing = sparingly

    def measure(self, now: float, *, strictly: bool = False) -> None:
        """Find out whether the link is lossy; ``strictly``, a single gap is enough."""
        if self.state is LinkState.UP:
            if self._score is None:
                self._score, self._streak = GAP_SCORE, 0
            self._is_strict = self._is_strict or strictly
        self.check(now)

    def stop_sparing(self) -> None:
        """Repeat unanswered pings at the full rate."""
        self._is_sparing = False

    def assume_down(self) -> None:
        """Mark the link as down without a test, because its peer has failed."""
        self._become(LinkState.DOWN)

    def reopen(self, now: float) -> None:
        """Withdraw the verdict that the link is down, and test it again."""
        self._become(LinkState.UP)
        self._pings.clear()
        self.silent_since = None
        self.check(now)

    # -- state -------------------------------------------------------------------------------------

    @property
    def is_busy(self) -> bool:
        """True while a check or a measurement is under way."""
        return self.get_timer() < math.inf

    @property
    def is_measuring(self) -> bool:
        """True while it is open whether this link, which is up, is lossy."""
        return self._score is not None

    @property
    def overdue_at(self) -> float:
        """When the current silence becomes longer than the link's latency explains."""
        if self.silent_since is None or self.state is LinkState.DOWN:
            return math.inf
        return (
            self.silent_since
            + self._policy.retry_s * self._policy.patience
            + self.round_trip.seconds
        )

    @property
    def shows_loss(self) -> bool:
        """True if this link answers, but has lost pings lately."""
        return self.state is not LinkState.DOWN and (self._longest_gap > 0 or self._has_open_gap)

    @property
    def missed_pings(self) -> int:
        """The pings that had to be repeated on a link that is up, unless it ``shows_loss``."""
        return max(0, len(self._pings) - 1) if self.state is LinkState.UP else 0

    @property
    def _timeout_s(self) -> float:
        policy = self._policy
        return policy.timeout_s * policy.patience + 2 * self.round_trip.allowance_s

    @property
    def _retry_s(self) -> float:
        is_sparing = self._is_sparing and not self._longest_gap
        retry_s = self._policy.retry_s * self._policy.patience * (2 if is_sparing else 1)
        return retry_s if self.is_measuring else max(retry_s, self.round_trip.seconds / 8)

    @property
    def _shortest_pause_s(self) -> float:
        return self._policy.timeout_s / MEASURING_PINGS

    @property
    def _silence_limit_s(self) -> float:
        """The silence that means down; loss explains a longer one."""
        retries = min(MAX_PENDING, 10 + 4 * self._longest_gap) if self._longest_gap else 0
        return self._timeout_s * self.tolerance + retries * self._policy.retry_s

    @property
    def _is_counting(self) -> bool:
        """True while the verdict depends on a series of pings."""
        return self.is_measuring or self.state is not LinkState.UP

    @property
    def _is_down_and_silent(self) -> bool:
        return self.state is LinkState.DOWN and not self._streak

    @property
    def _has_open_gap(self) -> bool:
        """True if the oldest ping is unanswered, and a later one has been answered."""
        return self._answered_until >= self._pings[0].at if self._pings else False

    # -- time --------------------------------------------------------------------------------------

    def _next_ping_at(self) -> float:
        if self._requested_at is not None:
            return max(self._requested_at, self.pinged_at + self._shortest_pause_s)
        if self._is_down_and_silent:
            return math.inf
        if self.silent_since is not None:
            # A check does not repeat its first ping before the ack can have arrived.
            expected_at = self.silent_since + (
                0.0 if self._is_counting else self.round_trip.seconds
            )
            return max(self.pinged_at, expected_at) + self._retry_s
        if self._has_open_gap:
            return math.inf
        is_promising = self.state is LinkState.LOSSY and self._streak >= PROMISING_ANSWERS
        if self.is_measuring or is_promising or self.state is LinkState.DOWN:
            return self.pinged_at + self._shortest_pause_s
        return math.inf

    def get_timer(self) -> float:
        """Return when the link wants a ping or reaches a verdict; infinity if it is idle."""
        at = self._next_ping_at()
        if self._is_down_and_silent:
            return at
        if self._has_open_gap:
            return min(at, self._pings[0].at + self._timeout_s)
        if self.silent_since is not None:
            return min(at, self.silent_since + self._silence_limit_s)
        return at

    def wants_ping(self, now: float) -> bool:
        """Draw the conclusions that are due, and return whether to send a ping."""
        self._count_results(now)
        if (
            self.silent_since is not None
            and not self._is_down_and_silent
            and not self._has_open_gap
            and now >= self.silent_since + self._silence_limit_s
        ):
            self._become(LinkState.DOWN)
        return self._next_ping_at() <= now

    # -- pings -------------------------------------------------------------------------------------

    def sent(self, now: float) -> SentPing:
        """Record a ping, and return it for ``answered``."""
        if self._is_down_and_silent:
            while self._pings and now - self._pings[0].at > MAX_ROUND_TRIP_S:
                self._pings.popleft()
        ping = SentPing(now)
        self._pings.append(ping)
        self._requested_at, self.pinged_at = None, now
        if self.silent_since is None:
            self.silent_since = now
        return ping

    def answered(self, ping: SentPing, now: float) -> None:
        """Record the answer to a ping, however late it is."""
        if self.round_trip.add(ping.at, now):
            self._requested_at = now
        self.answered_at = now
        ping.is_answered = True
        self._answered_until = max(self._answered_until, ping.at)
        if self._is_down_and_silent:
            if ping.at == self.silent_since:
                self.round_trip.note_false_alarm(now - ping.at, now)
            self._recovery_answers = self._answers_to_recover(ping, now)
            # The pings that were sent while the link was down say nothing about its loss.
            later = [each for each in self._pings if each.at > ping.at]
            self._pings = deque([ping, *later], maxlen=MAX_PENDING)
        unanswered = (each.at for each in self._pings if each.at > self._answered_until)
        self.silent_since = next(unanswered, None)
        self._count_results(now)

    def _answers_to_recover(self, ping: SentPing, now: float) -> int:
        """Return the answers in a row that a link needs whose silence ends with this ping."""
        if ping.at == self.silent_since and now - ping.at > self._policy.timeout_s:
            # Nothing was lost: the link is slow.
            return 1
        silence_s = ping.at - (self.silent_since or 0.0)
        if silence_s > LONG_SILENCE * self._policy.timeout_s:
            return RECOVERY_ANSWERS_AFTER_LONG_SILENCE
        return RECOVERY_ANSWERS

    def _count_results(self, now: float) -> None:
        """Count the pings whose fate is known, in the order in which they were sent."""
        while self._has_open_gap:
            oldest = self._pings[0]
            if not oldest.is_answered and now < oldest.at + self._timeout_s:
                return
            self._pings.popleft()
            if oldest.is_answered:
                self._count_answer()
            else:
                self._count_loss()

    def _count_answer(self) -> None:
        self._gap = 0
        self._streak += 1
        is_clean = self._streak >= self._policy.clean_answers
        if self.state is LinkState.DOWN:
            if self._streak >= self._recovery_answers:
                self._become(LinkState.UP)
        elif self.state is LinkState.LOSSY:
            if is_clean:
                self._become(LinkState.UP)
        elif self._score is not None:
            self._score -= 1
            if is_clean if self._is_strict else self._score <= CLEAN_SCORE:
                self._become(LinkState.UP)

    def _count_loss(self) -> None:
        self._gap += 1
        self._longest_gap = max(self._longest_gap, self._gap)
        self._streak = 0
        if self._gap > 1 or self.state is LinkState.LOSSY:
            return
        self._score = (self._score or 0) + GAP_SCORE
        if self._is_strict or self._score >= LOSSY_SCORE or self.state is LinkState.DOWN:
            self._become(LinkState.LOSSY)

    def _become(self, state: LinkState) -> None:
        self.state = state
        self._score, self._is_strict, self._streak = None, False, 0
        if state is LinkState.UP:
            self._longest_gap = 0
