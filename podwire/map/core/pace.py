"""Decides how often the map polls, so that it takes a bounded share of the CPU.

A poll costs each machine the time for a response, which grows with the number of its peers, and
costs the map the time for the diagnosis and the frames.  There are three regimes:

* In a small cluster, each poll reads all machines.  The interval is a poll's cost divided by
  ``CPU_SHARE``: a poll of 0.3 s is repeated every second.
* In a large cluster, that would leave the map out of date for too long.  The machines report when
  they change, and a poll reads only those.  A slow *sweep* reads all machines in turn.
* In virtual time, as in a browser, the cost cannot be measured.  ``Rationing`` then lengthens the
  interval while nothing changes, and runs the expensive checks only after changes.
"""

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
# After so many polls without a change, each interval is a second longer, up to a limit.
QUIET_POLLS: Final = 2
MAX_QUIET_INTERVAL_S: Final = 10.0
# The most polls between two rounds of following flows.
MAX_POLLS_PER_ROUND: Final = 30
# CoreDNS reloads its configuration without reporting a change.
MAX_POLLS_PER_REVIEW: Final = 4
# All machines together report their traffic about this often.
_TRAFFIC_REPORTS_PER_S: Final = 50
# What a poll waits in addition to twice the estimated time of its responses.
_BASE_TIMEOUT_S: Final = 0.15
# What a machine may take in addition to the responses of all machines before it counts as stuck.
_BASE_SILENCE_S: Final = 2.0
# On a busy host, responses may take this many times longer.
_BUSY_SLOWDOWN: Final = 10


class Rationing:
    """Limits the map's work in virtual time, where its cost cannot be measured.

    It schedules two expensive checks: a *round*, in which the nodes follow flows as for
    ``podwire diagnose``, and a *review* of the answers of cluster DNS.
    """

    def __init__(self) -> None:
        # The consecutive polls that saw no change.
        self._quiet_polls = 0
        self._polls_since_round = 0
        self._polls_since_review = 0
        # Whether the cluster has changed since the last round that saw it settled.
        self._has_changed = True

    @property
    def quiet_interval_s(self) -> float:
        """How long the next poll can wait for a change."""
        if not self._is_quiet:
            return 0.0
        return min(self._quiet_polls, MAX_QUIET_INTERVAL_S)

    @property
    def _is_quiet(self) -> bool:
        return self._quiet_polls >= QUIET_POLLS

    def changed(self) -> None:
        """Record a change of the cluster."""
        self._has_changed = True
        self._quiet_polls = 0

    def wake(self) -> None:
        """Poll at the usual rate again, for example to see the traffic of a command."""
        self._quiet_polls = 0

    def polled(self, *, has_changed: bool) -> None:
        """Record a poll, and whether the cluster has changed since the previous one."""
        self._polls_since_round += 1
        self._polls_since_review += 1
        self._quiet_polls += 1
        if has_changed:
            self.changed()

    def take_round(self, is_unconfirmed: bool) -> bool:
        """Return whether to start a round now, and if so, record it.

        A round is due when the changes have settled, when the last round had a finding that
        ``is_unconfirmed``, and after many polls without one.
        """
        is_settled = self._has_changed and self._is_quiet
        is_overdue = self._polls_since_round >= MAX_POLLS_PER_ROUND
        if not (is_settled or is_unconfirmed or is_overdue):
            return False
        if is_settled:
            self._has_changed = False
        self._polls_since_round = 0
        # A review follows each round, and the next poll comes early to show the round's findings.
        self._polls_since_review = MAX_POLLS_PER_REVIEW
        self._quiet_polls = QUIET_POLLS - 1
        return True

    def take_review(self, is_unconfirmed: bool) -> bool:
        """Return whether to review cluster DNS now, and if so, record it."""
        if not is_unconfirmed and self._polls_since_review < MAX_POLLS_PER_REVIEW:
            return False
        self._polls_since_review = 0
        return True


def responses_s(machines: int, requests: int | None = None) -> float:
    """Estimate the CPU time for the responses to ``requests``; by default, one to each machine."""
    if requests is None:
        requests = machines
    return requests * (_RESPONSE_S + _PER_PEER_S * machines)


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
    return min(MAX_TRAFFIC_INTERVAL_S, max(MIN_INTERVAL_S, machines / _TRAFFIC_REPORTS_PER_S))


def heartbeat_s(machines: int) -> float:
    """Return the time between a machine's heartbeats."""
    return max(MIN_HEARTBEAT_S, machines / HEARTBEATS_PER_S)


def next_early_poll(previous: float, now: float, cost_s: float) -> float:
    """Return the time from which a change may cause a poll, after one that took ``cost_s``.

    This is a token bucket: each poll moves the ``previous`` result later in proportion to its cost,
    and up to ``CHANGES_PERIOD_S`` of unused time is saved for a burst of changes.
    """
    return max(previous, now - CHANGES_PERIOD_S) + cost_s / CHANGES_SHARE


def response_timeout_s(machines: int, requests: int | None = None) -> float:
    """Return how long a poll waits for responses; later ones count for the next poll."""
    return _BASE_TIMEOUT_S + 2 * responses_s(machines, requests)


def silent_after_s(machines: int, *, is_busy: bool) -> float:
    """Return the time without a response after which a process that is not stopped is stuck.

    A host ``is_busy`` while several machines are late; one of them then has to wait its turn.
    """
    slowdown = _BUSY_SLOWDOWN if is_busy else 1
    return _BASE_SILENCE_S + slowdown * responses_s(machines)
