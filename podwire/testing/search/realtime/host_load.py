"""Reads which resources the host offers to a search, and how busy its CPUs are."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.host_resources import free_memory_bytes, usable_cpus
from podwire.testing.search.core.concurrency import WINDOW_S, Resources
from podwire.testing.search.realtime.process_tree import read_text

# The columns of /proc/stat in which a CPU is idle or waits for I/O.
IDLE_COLUMNS: Final = (4, 5)


def find_resources(sharing: int, root: Path = Path("/")) -> Resources:
    """Return the part of the host for one of ``sharing`` pytest processes."""
    cpus, memory_bytes = usable_cpus(root), free_memory_bytes(root)
    return Resources(cpus / sharing, None if memory_bytes is None else memory_bytes // sharing)


class IdleCpus:
    """Measures how many of the CPUs that this process may use have recently been idle."""

    def __init__(self) -> None:
        self._names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        self._read_at, self._idle_s = unfrozen_s(), self._read_idle_s()
        self._latest = 0.0

    def latest(self) -> float:
        """Return the mean of the last complete window; call this at least once in each."""
        now = unfrozen_s()
        if now - self._read_at >= WINDOW_S:
            idle_s = self._read_idle_s()
            self._latest = (idle_s - self._idle_s) / (now - self._read_at)
            self._read_at, self._idle_s = now, idle_s
        return self._latest

    def _read_idle_s(self) -> float:
        rows = (line.split() for line in read_text("/proc/stat").splitlines())
        own_rows = [row for row in rows if row and row[0] in self._names]
        ticks = sum(int(row[column]) for row in own_rows for column in IDLE_COLUMNS)
        return ticks / os.sysconf("SC_CLK_TCK")
