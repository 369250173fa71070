"""Lets the user's callbacks take time, so that timers which start together can race.

On a real event loop, the timeouts of ``gather(request(), request())`` are some microseconds apart,
and the second may expire at any step of the first one's cleanup.  If callbacks took no time, both
would always expire in the same iteration.

So after a callback has started a timer, the clock advances before the same program's next callback
of that iteration.  No deadline is changed and no queue is reordered, so asyncio's guarantees apply.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.sim.host import current_host
from podwire.testing.instances import freezer
from podwire.testing.instances.instance import CURRENT

if TYPE_CHECKING:
    import random
    from contextvars import Context
    from types import FrameType

    from podwire.emulator.net.sim.loop import SimLoop
    from podwire.testing.instances.instance import Instance

# All callbacks of an iteration take at most this multiple of the limit for one.  In a search, that
# is less than a millisecond, so a thousand tasks do not use up each other's timeouts.
ITERATION_FACTOR: Final = 3


class CallbackJitter:
    """Advances the clock of a loop between callbacks, until it is closed."""

    def __init__(self, loop: SimLoop, limit_us: int, rng: random.Random) -> None:
        self._loop = loop
        self._limit_s = limit_us / 1e6
        self._rng = rng
        # The last iteration that started a timer, and the time that its callbacks may still take.
        self._iteration = -1
        self._remaining_s = 0.0
        # The programs whose last callback started a timer; None is the test itself.
        self._programs: set[Instance | None] = set()
        loop.on_timer = self._on_timer
        freezer.observe(loop, CURRENT, self._before_callback)

    def close(self) -> None:
        """Let callbacks take no time again."""
        self._loop.on_timer = None
        freezer.stop_observing(self._loop, self._before_callback)

    def _on_timer(self) -> None:
        program = CURRENT.get()
        is_component = program is None and current_host.get() is not None
        if is_component or _is_podwires_call(sys._getframe(2)):
            return
        if self._iteration != self._loop.iteration:
            self._iteration = self._loop.iteration
            self._remaining_s = ITERATION_FACTOR * self._limit_s
            self._programs.clear()
        self._programs.add(program)

    def _before_callback(self, context: Context) -> None:
        if not self._programs:
            return
        if self._iteration != self._loop.iteration:
            self._programs.clear()
            return
        program = context.get(CURRENT)
        is_component = program is None and context.get(current_host) is not None
        if is_component or program not in self._programs:
            return
        self._programs.remove(program)
        # Most races need a gap of only a few iterations, so short times are more likely.
        seconds = min(self._limit_s * self._rng.random() ** 2, self._remaining_s)
        if not self._loop.has_instant_within(seconds):
            self._remaining_s -= seconds
            self._loop.advance(seconds)


def _is_podwires_call(frame: FrameType | None) -> bool:
    """Return whether Podwire called asyncio, as TCP does when the user's code sends data."""
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        if module == "asyncio.events" or not module.startswith("asyncio."):
            return module.startswith("podwire.")
        frame = frame.f_back
    return False
