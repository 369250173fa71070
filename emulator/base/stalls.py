"""Measures event loop stalls: how long a coroutine runs without yielding."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import thread_time

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Generator


# A shorter step is measured in wall time.  For a longer one, this is the largest error.
FINE_S: Final = 0.01


class StepClock:
    """Measures the steps of coroutines in CPU time, which does not grow on a busy host.

    Reading the CPU time is a system call, and a request has many steps.  So it is sampled at most
    once per ``FINE_S``, and read again only after a step that is long by the cheaper wall clock.
    """

    def __init__(
        self,
        now: Callable[[], float] = time.perf_counter,
        used: Callable[[], float] = thread_time,
    ) -> None:
        self._now = now
        self._used = used
        self._sampled_at = now()
        self._used_s = used()

    def begin(self) -> float:
        """Begin a step, and return its start time for ``took``."""
        now = self._now()
        if now - self._sampled_at > FINE_S:
            self._sampled_at = now
            self._used_s = self._used()
        return now

    def took(self, began: float) -> float:
        """Return the duration of a finished step, overestimated by at most FINE_S."""
        took_s = self._now() - began
        return took_s if took_s < FINE_S else min(took_s, self._used() - self._used_s)


class Measured[T]:
    """Awaits a coroutine in its place; ``longest_s`` is its longest stall of the event loop."""

    __slots__ = ("_clock", "_work", "longest_s")

    def __init__(self, work: Coroutine[Any, Any, T], clock: StepClock) -> None:
        self._work = work
        self._clock = clock
        self.longest_s = 0.0

    def __await__(self) -> Generator[Any, Any, T]:
        """Run the coroutine, and measure each step."""
        steps = self._work.__await__()
        sent: Any = None
        thrown: BaseException | None = None
        while True:
            began = self._clock.begin()
            try:
                awaited = steps.send(sent) if thrown is None else steps.throw(thrown)
            except StopIteration as end:
                result: T = end.value
                return result
            finally:
                took_s = self._clock.took(began)
                if took_s > self.longest_s:
                    self.longest_s = took_s
            sent = thrown = None
            try:
                sent = yield awaited
            except BaseException as error:
                thrown = error
