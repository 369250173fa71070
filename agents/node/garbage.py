"""Runs a node's garbage collection when the node becomes idle.

Python collects after a number of allocations, so starting pods triggers scans that find nothing.
Terminated pods leave garbage, and without a collection the next ones would take new pages.  A node
that finds no garbage therefore collects less often, and once more when it becomes idle.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.memory import trim
from podwire.emulator.base.ticks import until_tick

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Mapping

# How often to check for activity, and the CPU time that a node uses per check if
# there is any.  Of a hundred that share one CPU each gets twice as much; an idle one needs a
# tenth of it.
PERIOD_S: Final = 10.0
WORK_S: Final = 0.05
# More new objects than this are collected although there was no work: an idle node's heartbeats
# leave a few each.
MAX_NEW: Final = 700
# In a large rollout, a node's share of the pods can take less than WORK_S per check, and a
# collection each time would cost more than these pods.  So a node is not idle either while its
# objects grow by about one pod's per check, for at most MAX_POSTPONED checks in a row.
MAX_IDLE_GROWTH: Final = 250
MAX_POSTPONED: Final = 12
# While pods come and go a node collects after as many new objects as 12 pods have; while they only
# come, after up to as many as 200 have.  It takes milliseconds, since the objects from before the
# fork are left out.
LEAST_OBJECTS: Final = 4_000
MOST_OBJECTS: Final = 64_000
# Less garbage than this is none: what three pods leave.
FEW_FOUND: Final = 400
# Collections in a row that may find none although pods end: only each fourth looks at all objects.
MOST_IN_VAIN: Final = 3


class Thresholds:
    """Sets the collector of this process by what it finds; it is a callback of ``gc``."""

    def __init__(self, set_threshold: Callable[[int, int, int], None] = gc.set_threshold) -> None:
        self._set_threshold = set_threshold
        self._in_vain = 0

    def __call__(self, phase: str, info: Mapping[str, int]) -> None:
        if phase == "stop":
            self._in_vain = self._in_vain + 1 if info["collected"] < FEW_FOUND else 0
            more = 4 ** min(max(0, self._in_vain - MOST_IN_VAIN), 8)
            self._set_threshold(min(LEAST_OBJECTS * more, MOST_OBJECTS), 0, 0)

    def reset(self) -> None:
        """Return to frequent collections, because the next work may leave garbage."""
        self._in_vain = 0
        self._set_threshold(LEAST_OBJECTS, 0, 0)


_THRESHOLDS: Final = Thresholds()


def collect_by_need(*, in_large_cluster: bool = False) -> None:
    """Start collecting.  In a large cluster, a node's first objects are long-lived peer state."""
    _THRESHOLDS.reset()
    if in_large_cluster:
        gc.set_threshold(MOST_OBJECTS, 0, 0)
    gc.callbacks.append(_THRESHOLDS)


@contextlib.contextmanager
def collection_paused() -> Iterator[None]:
    """Suspend collection during synchronous work that creates many objects and no cycles."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


class IdleSchedule:
    """Decides at each check whether to collect; pure."""

    def __init__(self, used_s: float) -> None:
        # The CPU time, and the collector's count of new objects, at the last check.
        self._used_s = used_s
        self._new = 0
        self._had_work = True
        # The first collection frees what the node's start has left, so it is not postponed.
        self._may_postpone = 0

    def is_due(self, used_s: float, new: int) -> bool:
        """Return whether to collect now, given the process's CPU time and its new objects."""
        is_busy = used_s - self._used_s > WORK_S
        # The count falls if so many objects were created that Python has collected by itself.
        is_growing = abs(new - self._new) > MAX_IDLE_GROWTH
        self._used_s, self._new = used_s, new
        if is_busy:
            self._had_work = True
            return False
        if not self._had_work and new <= MAX_NEW:
            return False
        if is_growing and self._may_postpone:
            self._may_postpone -= 1
            self._had_work = True
            return False
        return True

    def collected(self, used_s: float) -> None:
        """Note a collection, whose own CPU time is no work."""
        self._used_s, self._new = used_s, 0
        self._had_work, self._may_postpone = False, MAX_POSTPONED


def _collect_all() -> None:
    trim()
    _THRESHOLDS.reset()


async def collect_when_idle(
    collect: Callable[[], object] = _collect_all,
    used_s: Callable[[], float] = time.process_time,
    *,
    after_s: float = 0.0,
    until_started: Callable[[], Awaitable[object]] | None = None,
) -> None:
    """Collect once after each time of work, from ``after_s`` on; returns only when cancelled.

    It also waits for ``until_started``: on a slow host, a node that waits for a CPU seems idle.
    """
    if after_s:
        await asyncio.sleep(after_s)
    if until_started is not None:
        await until_started()
    schedule = IdleSchedule(used_s())
    while True:
        await until_tick(PERIOD_S)
        if schedule.is_due(used_s(), gc.get_count()[0]):
            collect()
            schedule.collected(used_s())
