"""Measures what the processes of one run use, and how long they wait for a CPU."""

from __future__ import annotations

import resource
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.clock import unfrozen_s
from podwire.testing.search.core.concurrency import WINDOW_S, Usage
from podwire.testing.search.realtime.process_tree import read_text, threads_of

if TYPE_CHECKING:
    from collections.abc import Collection

SAMPLES_PER_WINDOW: Final = 2
SAMPLE_EVERY_S: Final = WINDOW_S / SAMPLES_PER_WINDOW
NANOSECOND: Final = 1e-9


class Meter:
    """Lives in the run's reaper, which calls ``sample`` when ``due_at`` is reached."""

    def __init__(self) -> None:
        self._began_at = unfrozen_s()
        self.due_at = self._began_at + SAMPLE_EVERY_S
        self._memory_bytes = 0
        self._delay_s = 0.0
        self._counts_delays = True
        # For the latest samples: how long each thread had waited for a CPU by then.
        self._waits = deque[dict[str, float]](maxlen=SAMPLES_PER_WINDOW)

    def sample(self, pids: Collection[int]) -> None:
        """Read the state of the run's processes."""
        now = unfrozen_s()
        self._memory_bytes = max(self._memory_bytes, sum(map(_resident_bytes, pids)))
        if self._counts_delays:
            waits = {thread: _waited_s(thread) for pid in pids for thread in threads_of(pid)}
            # A late sample reveals what the scheduler does not count, such as a paused machine.
            self._delay_s = max(self._delay_s, now - self.due_at, self._longest_wait_s(waits))
            self._waits.append(waits)
        self.due_at = unfrozen_s() + SAMPLE_EVERY_S

    def _longest_wait_s(self, waits: dict[str, float]) -> float:
        if not self._waits:
            return 0
        earlier = self._waits[0]
        return max((total - earlier.get(thread, 0) for thread, total in waits.items()), default=0)

    def restart_delays(self, pids: Collection[int]) -> None:
        """Forget the delays so far: the processes of a starting cluster compete with each other."""
        self._waits.clear()
        self.sample(pids)
        self._delay_s = 0

    def stop_delays(self, pids: Collection[int]) -> None:
        """Ignore later delays, which cannot have caused a failure that has already occurred."""
        self.sample(pids)
        self._counts_delays = False

    def usage(self) -> Usage:
        """Return the result; the CPU time includes only the processes that have been reaped."""
        used = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
        cpu_s = sum(each.ru_utime + each.ru_stime for each in used)
        return Usage(unfrozen_s() - self._began_at, cpu_s, self._memory_bytes, self._delay_s)


def _waited_s(thread: str) -> float:
    fields = read_text(f"{thread}/schedstat").split()
    return int(fields[1]) * NANOSECOND if fields else 0


def _resident_bytes(pid: int) -> int:
    """Return a process's memory without mapped files; pages shared with a fork count for both."""
    fields = read_text(f"/proc/{pid}/statm").split()
    return (int(fields[1]) - int(fields[2])) * resource.getpagesize() if fields else 0
