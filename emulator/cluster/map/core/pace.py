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
# With more machines, polls ask for brief states.
MAX_COMPLETE_MACHINES: Final = 40


def responses_s(machines: int) -> float:
    """Return the estimated CPU time of one response from each machine."""
    return machines * (_RESPONSE_S + _PER_PEER_S * machines)


def interval_s(machines: int, own_cost_s: float) -> float:
    """Return the time between polls, given the time that the map itself spends on one."""
    wanted_s = max(responses_s(machines), own_cost_s) / CPU_SHARE
    return round(min(MAX_INTERVAL_S, max(MIN_INTERVAL_S, wanted_s)), 1)


def patience_s(machines: int) -> float:
    """Return how long a poll waits for responses; later ones count for the next poll."""
    return 0.15 + 2 * responses_s(machines)


def silent_after_s(machines: int) -> float:
    """Return the time without a response after which a process that is not stopped is stuck."""
    return 2.0 + 5 * responses_s(machines)
