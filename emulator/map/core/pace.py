"""Decides how often the map polls, so that it takes a bounded share of the CPU."""

from __future__ import annotations

from typing import Final

# A finding that may be transient is shown on the second poll, which is still within a second.
MIN_INTERVAL_S: Final = 0.4
MAX_INTERVAL_S: Final = 30.0
# The share of one core for the nodes' responses, and again for the diagnosis and the frames.
CPU_SHARE: Final = 0.3
# The CPU time of one machine's response: a fixed part, and a part for each of its peers.
_RESPONSE_S: Final = 0.003
_PER_PEER_S: Final = 0.00004
# Between the polls of a large cluster, its status is checked this often for injected faults.
STATUS_INTERVAL_S: Final = 0.8
# With more machines, a poll reads only those that have reported a change, at most this many.
MAX_COMPLETE_MACHINES: Final = 16
MAX_CHANGED_MACHINES: Final = 32
# If more machines are late with their heartbeats or responses, the host is busy.
MAX_LATE_MACHINES: Final = 8
# All machines together check their daemons and send heartbeats at most this often.
HEARTBEATS_PER_S: Final = 100
MIN_HEARTBEAT_S: Final = 0.5
# The share of one core for reading the unchanged machines in turn, for their counters and timers.
SWEEP_SHARE: Final = 0.1
MIN_SWEEP_S: Final = 2.0
# The share of one core for the polls that changes cause, and the period over which it applies.
CHANGES_SHARE: Final = 0.6
CHANGES_PERIOD_S: Final = 8.0
# The time until a finding that may be transient is checked again.
CONFIRM_AFTER_S: Final = 0.25
MAX_TRAFFIC_INTERVAL_S: Final = 5.0
# With ``Rationing``: heartbeats and checks of the API server are this many times rarer.
RATIONED_SLOWDOWN: Final = 8
# After so many polls without news, each interval is a second longer, up to a limit.
QUIET_POLLS: Final = 2
MAX_QUIET_INTERVAL_S: Final = 10.0
# The most polls between two rounds of following flows.
MAX_POLLS_PER_ROUND: Final = 30
# CoreDNS reloads its configuration without news.
MAX_POLLS_PER_REVIEW: Final = 4


class Rationing:
    """Limits the work by changes, for virtual time, in which its cost cannot be measured."""

    def __init__(self) -> None:
        self._quiet_polls = self._polls_since_round = self._polls_since_review = 0
        self._has_changed = True

    @property
    def quiet_interval_s(self) -> float:
        """How long the next poll can wait for news."""
        return min(self._quiet_polls, MAX_QUIET_INTERVAL_S) if self._is_quiet else 0.0

    @property
    def _is_quiet(self) -> bool:
        return self._quiet_polls >= QUIET_POLLS

    def changed(self) -> None:
        """Record a change of the cluster."""
        self._has_changed, self._quiet_polls = True, 0

    def wake(self) -> None:
        """Poll at the usual rate again, for example to see the traffic of a command."""
        self._quiet_polls = 0

    def polled(self, *, has_news: bool) -> None:
        """Record a poll, and whether the cluster has changed since the previous one."""
        self._polls_since_round += 1
        self._polls_since_review += 1
        self._quiet_polls += 1
        if has_news:
            self.changed()

    def take_round(self, is_unconfirmed: bool) -> bool:
        """Return whether to follow the flows now: once the changes have settled."""
        is_settled = self._has_changed and self._is_quiet
        if is_due := is_settled or is_unconfirmed or self._polls_since_round >= MAX_POLLS_PER_ROUND:
            self._polls_since_round, self._polls_since_review = 0, MAX_POLLS_PER_REVIEW
            self._has_changed &= not is_settled
            self._quiet_polls = QUIET_POLLS - 1  # the next poll shows the round's findings
        return is_due

    def take_review(self, is_unconfirmed: bool) -> bool:
        """Return whether to review cluster DNS now: after each round, and in between."""
        if is_due := is_unconfirmed or self._polls_since_review >= MAX_POLLS_PER_REVIEW:
            self._polls_since_review = 0
        return is_due


def responses_s(machines: int, asked: int | None = None) -> float:
    """Return the estimated CPU time of one response from each machine, or from ``asked``."""
    return (machines if asked is None else asked) * (_RESPONSE_S + _PER_PEER_S * machines)


def interval_s(machines: int, own_cost_s: float) -> float:
    """Return the time between polls without changes, given the map's own time for one."""
    if machines > MAX_COMPLETE_MACHINES:
        wanted_s = own_cost_s / SWEEP_SHARE
    else:
        wanted_s = max(responses_s(machines), own_cost_s) / CPU_SHARE
    return round(min(MAX_INTERVAL_S, max(MIN_INTERVAL_S, wanted_s)), 1)


def sweep_s(machines: int) -> float:
    """Return the time in which all machines of a large cluster are read, changed or not."""
    return max(MIN_SWEEP_S, responses_s(machines) / SWEEP_SHARE)


def traffic_interval_s(machines: int) -> float:
    """Return the time between a machine's reports of its traffic."""
    return min(MAX_TRAFFIC_INTERVAL_S, max(MIN_INTERVAL_S, machines / 50))


def heartbeat_s(machines: int) -> float:
    """Return the time between a machine's heartbeats."""
    return max(MIN_HEARTBEAT_S, machines / HEARTBEATS_PER_S)


def next_early_poll(previous: float, now: float, cost_s: float) -> float:
    """Return the time from which a change may cause a poll, after one that took ``cost_s``."""
    return max(previous, now - CHANGES_PERIOD_S) + cost_s / CHANGES_SHARE


def patience_s(machines: int, asked: int | None = None) -> float:
    """Return how long a poll waits for responses; later ones count for the next poll."""
    return 0.15 + 2 * responses_s(machines, asked)


def silent_after_s(machines: int, *, is_busy: bool) -> float:
    """Return the time without a response after which a process that is not stopped is stuck.

    A host ``is_busy`` while several machines are late; one of them then has to wait its turn.
    """
    return 2.0 + (10 if is_busy else 1) * responses_s(machines)
