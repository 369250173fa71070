"""Decides how often the map polls a cluster, and how long it waits for responses.

The map polls a cluster when one of its sources reports a change, and then reads only the machines
that have changed.  But some findings depend on the time alone, such as that of a pod that has been
pending for too long.  So the map also *rechecks* the cluster, the less often the longer it has been
quiet: what is due 20 s after a change appears at most 5 s late.
"""

from __future__ import annotations

from typing import Final

# The least time between polls.  A finding that may be transient is shown on the second one, which
# is still within a second.
MIN_INTERVAL_S: Final = 0.3
# The time between rechecks is this share of the time since the last change, within two limits.
RECHECK_SHARE: Final = 0.25
MIN_RECHECK_S: Final = 1.0
MAX_RECHECK_S: Final = 15.0
# A countdown may end without a report, as when a node renews its lease again.
MAX_RECHECK_WITH_TIMERS_S: Final = 2.0
# A *round* (``map/outcomes.py``) follows flows.  It costs more than a recheck, so it is rarer.
MAX_ROUND_INTERVAL_S: Final = 300.0
# Packets that keep being dropped cause a round this often.
FAILURES_ROUND_INTERVAL_S: Final = 2.0
# The rates of slow flows that have stopped are redrawn this often while they fade.
FADING_INTERVAL_S: Final = 4.0
# With more machines, following all flows takes too long, and is left to ``podwire diagnose``.
MAX_FOLLOWED_MACHINES: Final = 16
# A poll reads at most this many machines, and leaves the others to the next one.
MAX_READ_MACHINES: Final = 32
# If more machines are late with their reports or responses, the host is busy.
MAX_LATE_MACHINES: Final = 8
# All idle machines together send at most this many reports a second.
_REPORTS_PER_S: Final = 50
_MIN_REPORT_INTERVAL_S: Final = 1.0
# The CPU time of one machine's response: a fixed part, and a part for each of its peers.
_RESPONSE_S: Final = 0.003
_PER_PEER_S: Final = 0.00004
# Checking its daemons costs a machine about as much for each peer.  All of them together may use
# this share of one core for that.
_DAEMONS_SHARE: Final = 0.1
_MIN_DAEMONS_INTERVAL_S: Final = 1.0
# What a poll waits in addition to twice the estimated time of its responses.
_BASE_TIMEOUT_S: Final = 0.15
# What a machine may take in addition to the responses of all machines before it counts as stuck.
_BASE_SILENCE_S: Final = 2.0
# On a busy host, responses may take this many times longer.
_BUSY_SLOWDOWN: Final = 10


def recheck_after_s(quiet_s: float, *, has_timers: bool) -> float:
    """Return the time from a poll to the next recheck, ``quiet_s`` after the last change."""
    longest_s = MAX_RECHECK_WITH_TIMERS_S if has_timers else MAX_RECHECK_S
    return min(longest_s, max(MIN_RECHECK_S, quiet_s * RECHECK_SHARE))


def round_after_s(quiet_s: float, slowdown: int) -> float:
    """Return the age at which a round is repeated, ``quiet_s`` after the last change."""
    return min(MAX_ROUND_INTERVAL_S, max(MIN_RECHECK_S, quiet_s / 2) * slowdown)


def report_interval_s(machines: int) -> float:
    """Return the time between the reports of an idle machine; traffic halves it."""
    return max(_MIN_REPORT_INTERVAL_S, machines / _REPORTS_PER_S)


def daemons_interval_s(machines: int) -> float:
    """Return the least time between a machine's checks of its daemons' sessions."""
    return max(_MIN_DAEMONS_INTERVAL_S, machines * machines * _PER_PEER_S / _DAEMONS_SHARE)


def response_timeout_s(machines: int, requests: int | None = None) -> float:
    """Return how long a poll waits for responses; later ones count for the next poll."""
    return _BASE_TIMEOUT_S + 2 * _responses_s(machines, machines if requests is None else requests)


def silent_after_s(machines: int, *, is_busy: bool) -> float:
    """Return the time without a response after which a process that is not stopped is stuck.

    A host ``is_busy`` while several machines are late; one of them then has to wait its turn.
    """
    slowdown = _BUSY_SLOWDOWN if is_busy else 1
    return _BASE_SILENCE_S + slowdown * _responses_s(machines, machines)


def _responses_s(machines: int, requests: int) -> float:
    """Estimate the CPU time for the responses to ``requests`` in a cluster of ``machines``."""
    return requests * (_RESPONSE_S + _PER_PEER_S * machines)
