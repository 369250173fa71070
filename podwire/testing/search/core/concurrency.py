"""Decides how many runs of a search in real time share the host.

A run mostly waits, so several fit on one CPU.  But a program that gets no CPU misses its timeouts,
and the test then fails for a reason that is not in its schedule.  Three rules prevent that:

- ``run_limit`` derives the number of concurrent runs from what runs have used so far.
- ``may_start`` staggers the runs, whose start is their expensive part, and holds them back while
  the host is busy.
- ``Usage.is_starved`` marks the runs whose failure must be confirmed with ``fewer_others``.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

MAX_RUNS: Final = 64
# The parts of the CPUs and of the free memory that runs may use on average.
CPU_SHARE: Final = 0.75
MEMORY_SHARE: Final = 0.5
# The CPUs that one starting cluster keeps busy.
CPUS_PER_START: Final = 2
# What must remain idle after another run has begun.
RESERVED_CPUS: Final = 0.2
# A run is starved if one of its threads waits this long for a CPU within one window.
STARVED_S: Final = 0.2
WINDOW_S: Final = 0.5


class Usage(NamedTuple):
    """What the processes of one run have used, or the sums for several runs."""

    wall_s: float = 0
    cpu_s: float = 0
    # The highest value.
    memory_bytes: int = 0
    # The longest wait for a CPU within ``WINDOW_S``, until the run failed or ended.
    delay_s: float = 0

    @property
    def cpus(self) -> float:
        """The mean number of busy CPUs."""
        return self.cpu_s / self.wall_s if self.wall_s else 0

    @property
    def is_starved(self) -> bool:
        """Whether the lack of a CPU may have changed the outcome."""
        return self.delay_s >= STARVED_S

    def plus(self, other: Usage) -> Usage:
        """Return the sums of the times, and the higher of the other values."""
        return Usage(
            self.wall_s + other.wall_s,
            self.cpu_s + other.cpu_s,
            max(self.memory_bytes, other.memory_bytes),
            max(self.delay_s, other.delay_s),
        )


class Resources(NamedTuple):
    """The part of the host that one search may use."""

    cpus: float
    # None if it is unknown.
    memory_bytes: int | None


def run_limit(usage: Usage, resources: Resources) -> int:
    """Return how many runs like those of ``usage`` fit; 1 until a run has been measured."""
    if not usage.cpus:
        return 1
    limit = min(MAX_RUNS, resources.cpus * CPU_SHARE / usage.cpus)
    if resources.memory_bytes is not None and usage.memory_bytes:
        limit = min(limit, resources.memory_bytes * MEMORY_SHARE / usage.memory_bytes)
    return max(1, math.floor(limit))


def may_start(
    *, running: int, starting: int, limit: int, cpus: float, spare_cpus: float = math.inf
) -> bool:
    """Return whether another run may begin.

    ``starting`` of the ``running`` runs are still setting up their fixtures.  ``spare_cpus`` is
    what would remain idle of the host with one more run.
    """
    if running == 0:
        return True
    has_start_slot = starting < max(1, cpus // CPUS_PER_START)
    return running < limit and has_start_slot and spare_cpus >= RESERVED_CPUS


def fewer_others(others: int) -> int:
    """Return how many other runs may accompany the repetition of a run that was starved."""
    return others // 2
