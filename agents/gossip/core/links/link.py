"""Decides from pings whether one link is up or down, and passes their fates to its estimator.

A link is pinged only on request.  Unanswered pings are repeated, and if none is answered within the
timeout, the link is down.  It is up again after several answers in a row.  Known latency and known
loss both extend the timeout.

Pod packets are evidence too.  While they arrive, the link is not down, because the pings may be
waiting in a queue that those packets have filled.  If a steady stream of them stops, the timeout is
*hurried*: TCP doubles its wait with each retransmission, so the detour has to be ready for the
second.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.links.estimator import OUTAGE_GAP, STEADY_STREAK, Estimator

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# On a watched link, the first repetitions are a volley, so that even a short outage is a long gap.
VOLLEY_PAUSE_S: Final = 0.002
# The answers in a row after which a link that was down is up.  After a short silence, a few could
# be luck on a very lossy link.  A silence of LONG_SILENCE timeouts makes that unlikely.
RECOVERY_ANSWERS: Final = 10
RECOVERY_ANSWERS_AFTER_LONG_SILENCE: Final = 3
LONG_SILENCE: Final = 8
# The pings that a link remembers, and so the longest silence of a very lossy link, in retries.
MAX_PENDING: Final = 100
# An ack counts until this long after its ping, which is also memberlist's TCP timeout.
MAX_ROUND_TRIP_S: Final = 10.0
# The share of the longest recent round trip that is remembered after a shorter one.
ROUND_TRIP_MEMORY: Final = 0.95
# The share of the timeout that remains if a silence begins this soon after a steady stream's end.
HURRIED_SHARE: Final = 0.4
HURRIED_WITHIN_S: Final = 0.3


class Route(NamedTuple):
    """The path of a ping to ``target``.

    With ``via``, it goes through the tunnel of an IP ``family`` to that neighbor, which is the
    target or a relay.
    """

    target: int
    via: int = 0
    family: int = 0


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
        self.tolerance = tolerance
        self.is_up = True
        self.estimate = Estimator(policy)
        # The longest round trip since the last negligible one, which slowly fades.
        self.round_trip_s = 0.0
        self.pinged_at = self.answered_at = self.down_at = -math.inf
        # When a ping or an ack last arrived over the link, and the first notice after that.
        self.heard_at = self.notified_at = -math.inf
        # The sequence number of that notice.
        self.notice_seq = 0
        # When pods last sent packets over the link, and when their responses last stopped.
        self.used_at = self.interrupted_at = -math.inf
        # When pod packets last arrived, and when they last did so as part of a steady stream.
        self._carried_at = self._steady_at = -math.inf
        # True if the last verdict was false: the first ping of that silence has had its ack.
        self.was_only_late = False
        # The time of the first ping since the last answer.
        self.silent_since: float | None = None
        # The time for which the pinger has scheduled this link.
        self.scheduled_at = math.inf
        self.is_watched = False
        self._policy = policy
        # The pings that have not been counted yet, oldest first.
        self._pings: list[SentPing] = []
        # When the newest ping that has been answered was sent.
        self._answered_until = -math.inf
        self._requested_at: float | None = None
        # Whether a ``check`` still lacks its answer, and the pings repeated since the last answer.
        self._is_checking = False
        self._retries = 0
        # The answers that a link that is down still needs; 0 while it is silent.
        self._answers_needed = 0

    # -- requests ----------------------------------------------------------------------------------

    def check(self, now: float) -> None:
        """Ping until there is an answer or the link is down; a link that is down gets one ping."""
        self._is_checking = True
        is_retrying = self.silent_since is not None and not self._is_down_and_silent
        if self._requested_at is None and not is_retrying:
            self._requested_at = now

    def sample(self, now: float) -> bool:
        """Request a ping for the estimator; return False if retries are providing enough."""
        if self._retries or (self._has_open_gap and not self.is_watched):
            return False
        self._requested_at = now
        return True

    def note_pod_packets(self, now: float, *, is_steady: bool) -> None:
        """Take note that pod packets have arrived over the link."""
        self._carried_at = now
        if is_steady:
            self._steady_at = now
        if self.silent_since is not None and now - self.silent_since > self._policy.timeout_s:
            # The ack of a ping in a long queue would come too late to move the flow.
            self.estimate.add_round_trip(now - self.silent_since, now - self.silent_since, now)

    def take_down(self, now: float) -> None:
        """Mark the link as down."""
        if self.is_up:
            self.is_up, self.down_at = False, now
        self._answers_needed = self.estimate.streak = 0

    def reopen(self, now: float) -> None:
        """Withdraw the verdict that the link is down, and test it again."""
        self.is_up = True
        self._pings.clear()
        self.silent_since = None
        self.check(now)

    # -- state -------------------------------------------------------------------------------------

    @property
    def is_healthy(self) -> bool:
        """True if the link is up, and nothing casts doubt on that."""
        is_in_doubt = self._is_checking or self._retries or self._has_open_gap
        return self.is_up and not is_in_doubt and not self.estimate.loss

    @property
    def overdue_at(self) -> float:
        """When the current silence becomes longer than the link's latency explains."""
        if self.silent_since is None or not self.is_up:
            return math.inf
        # Pod packets have gone unanswered before a tunnel is tested.
        is_tunnel = self.route.via == self.route.target
        wait_s = self._policy.shortest_pause_s if is_tunnel else self._policy.retry_s
        return self.silent_since + self.round_trip_s + wait_s * self._policy.patience

    def has_timed_out(self, now: float) -> bool:
        """Return whether the current silence would take down a link without known loss."""
        return self.silent_since is not None and now >= self.silent_since + self._timeout_s

    def is_hurried(self, silent_since: float) -> bool:
        """True if a silence has interrupted a steady stream, and nothing explains it."""
        is_explained = self.estimate.loss or self._policy.is_host_busy
        return silent_since < self._steady_at + HURRIED_WITHIN_S and not is_explained

    @property
    def shows_loss(self) -> bool:
        """True if this link answers, but has lost pings lately."""
        return self.is_up and (self.estimate.longest_gap_s > 0 or self._has_open_gap)

    @property
    def missed_pings(self) -> int:
        """How many retry intervals the repeated pings of a link that is up have covered."""
        if self.silent_since is None or not self.is_up or not self._retries:
            return 0
        return round((self.pinged_at - self.silent_since - self.round_trip_s) / self._retry_s)

    @property
    def counted_until(self) -> float:
        """The estimator knows the fate of all pings before this time."""
        return self._pings[0].at if self._pings else math.inf

    @property
    def _timeout_s(self) -> float:
        is_hurried = self.silent_since is not None and self.is_hurried(self.silent_since)
        timeout_s = self._policy.timeout_s * (HURRIED_SHARE if is_hurried else 1)
        return timeout_s * self._policy.patience + 2 * self.round_trip_s

    @property
    def _retry_s(self) -> float:
        return max(self._policy.retry_s * self._policy.patience, self.round_trip_s / 8)

    @property
    def _silence_limit_s(self) -> float:
        """The silence that means down; loss explains a longer one."""
        gap_s, retry_s = self.estimate.longest_gap_s, self._policy.retry_s
        extra_s = min(MAX_PENDING * retry_s, OUTAGE_GAP * retry_s + 4 * gap_s) if gap_s else 0
        return self._timeout_s * self.tolerance + extra_s

    @property
    def _is_down_and_silent(self) -> bool:
        return not self.is_up and not self._answers_needed

    @property
    def _has_open_gap(self) -> bool:
        """True if the oldest ping is unanswered, and a later one has been answered."""
        return any(ping.is_answered for ping in self._pings)

    # -- time --------------------------------------------------------------------------------------

    def _next_ping_at(self) -> float:
        """Return when a retry, the next ping of a recovery, or a requested ping is due."""
        next_in_series_at = self.pinged_at + self._policy.shortest_pause_s
        if self._is_down_and_silent:
            at = math.inf
        elif self.silent_since is not None:
            at = self._retry_at(self.silent_since)
        else:
            at = math.inf if self.is_up or self._has_open_gap else next_in_series_at
        if self._requested_at is None:
            return at
        return min(at, max(self._requested_at, next_in_series_at))

    def _retry_at(self, silent_since: float) -> float:
        if not self.is_up:
            return self.pinged_at + self._retry_s
        expected_at = silent_since + self.round_trip_s
        if self.is_watched and self.estimate.streak >= STEADY_STREAK and self._retries < OUTAGE_GAP:
            return max(expected_at + self._policy.shortest_pause_s, self.pinged_at + VOLLEY_PAUSE_S)
        if self._retries:
            return max(self.pinged_at, expected_at) + self._retry_s
        return self.overdue_at

    def _verdict_at(self) -> float:
        """Return when the oldest gap counts as lost, or else when the silence means down."""
        if self._is_down_and_silent:
            return math.inf
        if self._has_open_gap:
            return self._pings[self._gap_length() - 1].at + self._timeout_s
        if self.silent_since is None:
            return math.inf
        return max(self.silent_since, self._carried_at) + self._silence_limit_s

    def _gap_length(self) -> int:
        return next(index for index, ping in enumerate(self._pings) if ping.is_answered)

    def get_timer(self) -> float:
        """Return when the link wants a ping or reaches a verdict; infinity if it is idle."""
        return min(self._next_ping_at(), self._verdict_at())

    def wants_ping(self, now: float) -> bool:
        """Draw the conclusions that are due, and return whether to send a ping."""
        self._count_results(now)
        if self._verdict_at() <= now:
            self.take_down(now)
        return self._next_ping_at() <= now

    # -- pings -------------------------------------------------------------------------------------

    def sent(self, now: float) -> SentPing:
        """Record a ping, and return it for ``answered``."""
        if self._is_down_and_silent:
            self._pings = [each for each in self._pings if now - each.at <= MAX_ROUND_TRIP_S]
        if self.silent_since is None:
            self.silent_since = now
        elif self._retry_at(self.silent_since) <= now:
            self._retries += 1
        self._pings.append(SentPing(now))
        del self._pings[:-MAX_PENDING]
        self._requested_at, self.pinged_at = None, now
        return self._pings[-1]

    def answered(self, ping: SentPing, now: float) -> None:
        """Record the answer to a ping, however late it is."""
        sample_s, quick_s = now - ping.at, self._policy.quick_s
        if self.round_trip_s < quick_s <= sample_s:
            # The ping may have waited for ARP or for a busy peer, which the next one shows.
            self._requested_at = now
        remembered_s = 0.0 if sample_s < quick_s else ROUND_TRIP_MEMORY * self.round_trip_s
        self.round_trip_s = max(sample_s, remembered_s)
        self.estimate.add_round_trip(sample_s, self.round_trip_s, now)
        self.answered_at = self.heard_at = now
        self._is_checking, self._retries = False, 0
        ping.is_answered = True
        self._answered_until = max(self._answered_until, ping.at)
        if self._is_down_and_silent:
            self.was_only_late = ping.at == self.silent_since and ping.at < self.down_at
            self._answers_needed = self._answers_to_recover(ping)
            # The pings that were sent while the link was down say nothing about its loss.
            self._pings = [ping, *(each for each in self._pings if each.at > ping.at)]
        unanswered = (each.at for each in self._pings if each.at > self._answered_until)
        self.silent_since = next(unanswered, None)
        self._count_results(now)

    def _answers_to_recover(self, ping: SentPing) -> int:
        """Return the answers in a row that a link needs whose silence ends with this ping."""
        if self.was_only_late:
            return 1
        silence_s = ping.at - (self.silent_since or 0.0)
        if silence_s > LONG_SILENCE * self._policy.timeout_s:
            return RECOVERY_ANSWERS_AFTER_LONG_SILENCE
        return RECOVERY_ANSWERS

    def _count_results(self, now: float) -> None:
        """Count the pings whose fate is known, in the order in which they were sent."""
        while self._has_open_gap and not self._is_down_and_silent:
            if lost := self._gap_length():
                if now < self._verdict_at():
                    return
                self.estimate.add_gap(lost, self._pings[lost].at - self._pings[0].at, now)
                if not self.is_up:
                    # Heavy loss has looked like a cut.
                    self.estimate.assume_lossy()
                    self.is_up = True
            del self._pings[: lost + 1]
            self.estimate.add_ack()
            if not self.is_up:
                self._answers_needed -= 1
                self.is_up = not self._answers_needed
