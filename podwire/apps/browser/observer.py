"""An event loop for code that watches a simulation without being part of it.

Any task or timer on the simulation's own loop would change the order of its events, and with that
its random numbers.  So the map runs here, between two iterations of that loop.  A machine's handler
runs on the loop of its caller (``host.control.in_process``), and those that the map calls change
nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.sim.loop import SimLoop

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

# The simulation continues after so many iterations, even if the observers have more to do.
MAX_ITERATIONS: Final = 500


class ObserverLoop(SimLoop):
    """A loop that reads its time from ``clock``, and runs only during ``catch_up``."""

    _scheduled: list[asyncio.TimerHandle]

    def __init__(self, clock: Callable[[], float]) -> None:
        super().__init__()
        self._clock = clock
        self._last_iteration = 0
        # Its tasks belong to no simulated host, which would wait for them when it crashes.
        self.set_task_factory(None)
        self.before_waiting(self._stop_when_idle)

    def time(self) -> float:
        """Return the simulation's time."""
        return self._clock()

    def delay_s(self) -> float:
        """Return the time until this loop has work."""
        if self.queued_callbacks:
            return 0.0
        return max(self._scheduled[0].when() - self.time(), 0.0) if self._scheduled else math.inf

    def catch_up(self) -> None:
        """Run what is due."""
        if not self.delay_s():
            self._last_iteration = self.iteration + MAX_ITERATIONS
            with without_running_loop():
                self.run_forever()

    def cancel_tasks(self) -> None:
        """End all tasks."""
        for task in asyncio.all_tasks(self):
            task.cancel()
        while self.queued_callbacks:
            self.catch_up()

    def _stop_when_idle(self, timeout_s: float | None) -> float:
        if timeout_s != 0 or self.iteration >= self._last_iteration:
            self.stop()
        return 0.0


@contextlib.contextmanager
def without_running_loop() -> Generator[None]:
    """Hide the running loop, so that another one can run; Pyodide's always counts as running.

    Its current task is hidden too, because a thread has only one.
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
