"""Runs a simulated loop in short slices, so that its clock follows the wall clock.

Where a slice ends must not affect the simulation, or a replay would differ from its recording.  So
the loop's clock moves only to the next timer or input, and never to the end of a slice.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import math
from typing import TYPE_CHECKING, Final

from podwire.apps.browser.observer import ObserverLoop, without_running_loop
from podwire.emulator.net.sim.loop import SimLoop

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.apps.browser.core.cpu_budget import CpuBudget

# The worker receives messages, such as Ctrl-C, only between slices.
SLICE_S: Final = 0.03
# After a sleep of the tab, or on a slow CPU, the cluster catches up on at most this much time.
MAX_LAG_S: Final = 1.0
# asyncio may run a timer that is this close without waiting for it.
_IMMINENT_S: Final = 1e-6


def next_horizon(horizon_s: float, clock_s: float, elapsed_s: float) -> float:
    """Return how far the virtual clock may go, after ``elapsed_s`` of wall time have passed."""
    return min(horizon_s + max(elapsed_s, 0.0), clock_s + MAX_LAG_S)


class Pacer:
    """A simulated ``loop`` and its ``observer``, which run only during ``advance``."""

    def __init__(self, stopwatch: Callable[[], float]) -> None:
        """``stopwatch`` returns real seconds, and limits the length of a slice."""
        self.loop = SimLoop()
        self.loop.before_waiting(self._step)
        self.observer = ObserverLoop(lambda: self.present_s)
        # Without it, computation takes no time.
        self.budget: CpuBudget | None = None
        self._stopwatch = stopwatch
        self._advanced_at = math.inf
        # The time up to which the simulation has run, and up to which it may.
        self._reached_s = self._horizon_s = 0.0
        # Up to this time, it runs as fast as possible.
        self._due_s = 0.0
        self._slice_end = self._delay_s = 0.0
        self._hurries = 0
        self._inputs: collections.deque[tuple[float, Callable[[], None]]] = collections.deque()

    @property
    def present_s(self) -> float:
        """The time up to which the simulation has run; its loop's is that of its last event."""
        return max(self._reached_s, self.loop.time())

    def call_at(self, when_s: float, callback: Callable[[], None]) -> None:
        """Pass an input to the simulation, and run it up to then.

        The time must be after the present, and not before that of the previous input.  The run is
        the same however early this is called, which the loop's own timers cannot promise.
        """
        self._inputs.append((when_s, callback))
        self.run_to(when_s)

    def run_to(self, when_s: float) -> None:
        """Run as fast as possible up to this time."""
        self._due_s = max(self._due_s, when_s)

    @contextlib.contextmanager
    def hurry(self) -> Generator[None]:
        """Run as fast as possible during this block."""
        self._hurries += 1
        try:
            yield
        finally:
            self._hurries -= 1
            self._horizon_s = max(self._horizon_s, self.present_s)

    def advance(self, now_s: float) -> float:
        """Run one slice; return the wall time until there is work again."""
        elapsed_s, self._advanced_at = now_s - self._advanced_at, now_s
        self._horizon_s = max(self._horizon_s, min(self._due_s, self.present_s))
        self._horizon_s = next_horizon(self._horizon_s, self.present_s, elapsed_s)
        self._slice_end = self._stopwatch() + SLICE_S
        self._delay_s = max(self.loop.time() - self._limit_s(), 0.0)
        if not self._delay_s:
            with without_running_loop():
                self.loop.run_forever()
        self.observer.catch_up()
        return min(self._delay_s, self.observer.delay_s())

    def cancel(self, main: asyncio.Task[None]) -> None:
        """End the observers, and then ``main``."""
        self._slice_end = math.inf
        self._inputs.clear()
        self.observer.cancel_tasks()
        main.cancel()
        with without_running_loop(), self.hurry():
            self.loop.run_until_complete(asyncio.wait([main]))

    def close(self) -> None:
        """Cancel the remaining tasks, and close the loops."""
        self._slice_end = math.inf
        with without_running_loop(), self.hurry(), asyncio.Runner(loop_factory=lambda: self.loop):
            pass
        self.observer.cancel_tasks()
        self.observer.close()

    def _limit_s(self) -> float:
        return math.inf if self._hurries else max(self._horizon_s, self._due_s)

    def _step(self, timeout_s: float | None) -> float:
        """Return how far the clock moves, given the time until the next callback."""
        now_s, callbacks = self.loop.time(), max(self.loop.queued_callbacks, 1)
        step_s = MAX_LAG_S if timeout_s is None else timeout_s
        can_pause = step_s > _IMMINENT_S
        if self.budget is not None:
            step_s = max(step_s, self.budget.delay_s(callbacks))
        if step_s:
            self.observer.catch_up()
        next_s = min(now_s + step_s, self._inputs[0][0] if self._inputs else math.inf)

        if (excess_s := next_s - self._limit_s()) > 0:
            self._delay_s = excess_s
            self.loop.stop()
            if can_pause:
                # The iteration that follows has nothing to run, and so leaves no trace.
                self._reached_s = max(self._reached_s, self._limit_s())
                return 0.0
        elif self._stopwatch() >= self._slice_end:
            self.loop.stop()

        self._reached_s = max(self._reached_s, next_s)
        while self._inputs and self._inputs[0][0] <= next_s:
            self.loop.call_soon(self._inputs.popleft()[1])
            step_s = max(next_s - now_s, 0.0)
        if self.budget is not None:
            self.budget.spend(callbacks, step_s)
        return step_s
