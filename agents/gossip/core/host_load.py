"""Estimates how much longer than usual a neighbor on the same host may need to answer.

A node's own stalls do not show that.  The scheduler wakes a process that needs little CPU time
promptly, while a relay that has used up its share waits for several tenths of a second.
"""

from __future__ import annotations

import math
import statistics
from collections import deque
from typing import Final

# The median of this many readings counts.  They are far enough apart that the nodes' own reaction
# to a failure, which wakes many of them for a moment, does not look like a busy host.
READINGS: Final = 7
READING_PAUSE_S: Final = 0.05
# A cluster's own traffic can cause this much, and any delay would cost TCP a retransmission.
IGNORED_SLOWDOWN: Final = 2.0
# Beyond this, the node stalls itself, and its stalls are the better measure.
MAX_SLOWDOWN: Final = 4.0


class HostLoad:
    """Takes readings of the host's run queue; ``slowdown`` is 1 unless that stays long."""

    def __init__(self) -> None:
        self.slowdown = 1.0
        self.next_reading_at = -math.inf
        self._readings = deque([0.0] * READINGS, maxlen=READINGS)

    def add_reading(self, others_per_cpu: float, now: float) -> None:
        """Take the number of other threads that run or wait to run, for each CPU."""
        self.next_reading_at = now + READING_PAUSE_S
        self._readings.append(others_per_cpu)
        usual = statistics.median(self._readings)
        self.slowdown = min(usual, MAX_SLOWDOWN) if usual > IGNORED_SLOWDOWN else 1.0
