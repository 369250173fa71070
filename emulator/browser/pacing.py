"""Runs a simulated loop in short slices, so that its clock follows the wall clock."""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.sim.loop import SimLoop

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

# The worker receives messages, such as Ctrl-C, only between slices.
SLICE_S: Final = 0.03
# After a sleep of the tab, or on a slow CPU, the cluster catches up on at most this much time.
MAX_LAG_S: Final = 1.0
# Computation takes no virtual time, so a busy shell loop would stop the clock.  After this many
# iterations without a pause, each further one takes a step.
MAX_BUSY_ITERATIONS: Final = 500
BUSY_STEP_S: Final = 0.001


def next_horizon(horizon_s: float, clock_s: float, elapsed_s: float) -> float:
    """Return how far the virtual clock may go, after ``elapsed_s`` of wall time have passed."""
    return min(max(horizon_s, clock_s) + max(elapsed_s, 0.0), clock_s + MAX_LAG_S)


class Pacer:
    """A simulated ``loop`` that runs only during ``advance``."""

    def __init__(self, stopwatch: Callable[[], float]) -> None:
        """``stopwatch`` returns real seconds, and limits the length of a slice."""
        self.loop = SimLoop()
        self.loop.before_waiting(self._step)
        self._stopwatch = stopwatch
        self._advanced_at = math.inf
        self._horizon_s = self._slice_end = self._delay_s = 0.0
        self._hurries = self._busy_iterations = 0

    @contextlib.contextmanager
    def hurry(self) -> Generator[None]:
        """Run as fast as possible during this block."""
        self._hurries += 1
        try:
            yield
        finally:
            self._hurries -= 1

    def advance(self, now_s: float) -> float:
        """Run one slice; return the wall time until the loop has work again."""
        elapsed_s, self._advanced_at = now_s - self._advanced_at, now_s
        self._horizon_s = next_horizon(self._horizon_s, self.loop.time(), elapsed_s)
        self._slice_end, self._delay_s = self._stopwatch() + SLICE_S, 0.0
        with _without_running_loop():
            self.loop.run_forever()
        return self._delay_s

    def close(self, main: asyncio.Task[None]) -> None:
        """Cancel ``main``, then all other tasks, and close the loop."""
        self._slice_end = math.inf
        main.cancel()
        with _without_running_loop(), self.hurry(), asyncio.Runner(loop_factory=lambda: self.loop):
            self.loop.run_until_complete(asyncio.wait([main]))

    def _step(self, timeout_s: float | None) -> float:
        """Return how far the clock moves, given the time until the next callback."""
        room_s = math.inf if self._hurries else max(self._horizon_s - self.loop.time(), 0.0)
        wanted_s = MAX_LAG_S if timeout_s is None else timeout_s
        self._busy_iterations = 0 if wanted_s else self._busy_iterations + 1
        if wanted_s > room_s:
            self._delay_s = wanted_s - room_s
            self.loop.stop()
        elif self._stopwatch() >= self._slice_end:
            self.loop.stop()
        return min(BUSY_STEP_S if self._busy_iterations > MAX_BUSY_ITERATIONS else wanted_s, room_s)


@contextlib.contextmanager
def _without_running_loop() -> Generator[None]:
    """Hide Pyodide's loop, which always counts as running, so that another one can run.

    Its current task is hidden too, because since Python 3.14 a thread has only one.
    """
    outer = asyncio._get_running_loop()
    task = None if outer is None else asyncio.current_task(outer)
    if task is not None:
        asyncio._leave_task(task.get_loop(), task)
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(outer)
        if task is not None:
            asyncio._enter_task(task.get_loop(), task)
