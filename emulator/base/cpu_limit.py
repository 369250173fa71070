"""Interrupts a synchronous call that would block the event loop indefinitely.

The limit is on CPU time, so a busy host, a stopped process or a debugger's prompt does not count.
A process has only one such timer, which all callers share.
"""

from __future__ import annotations

import atexit
import os
import signal
import threading
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType

    # Gets the seconds that a call has used, and the frame that runs.
    _Observer = Callable[[float, FrameType | None], None]


# A call can exceed its limit by this much.
TICK_S: Final = 0.1


class CpuLimitError(BaseException):
    """Raised inside the interrupted code, where no ``except Exception`` may catch it."""


class _Watch:
    """Counts the ticks of the process's CPU timer.

    The timer runs as long as there are calls: setting it for each would take longer than most.
    """

    def __init__(self) -> None:
        self._ticks = 0
        # The first tick, the limit in seconds and the observer of the innermost running call.
        self._running: tuple[int, float, _Observer | None] | None = None
        self._has_new_calls = False
        self._has_timer = False

    def call[T](
        self,
        seconds: float,
        function: Callable[..., T],
        *args: Any,
        on_tick: _Observer | None = None,
    ) -> T:
        """Call a function; raises CpuLimitError if it takes too long."""
        if threading.get_ident() != threading.main_thread().ident:
            return function(*args)  # other threads get no signals
        self._has_new_calls = True
        if not self._has_timer:
            self._has_timer = True
            signal.signal(signal.SIGVTALRM, self._tick)
            signal.setitimer(signal.ITIMER_VIRTUAL, TICK_S, TICK_S)
        outer, self._running = self._running, (self._ticks, seconds, on_tick)
        try:
            return function(*args)
        finally:
            self._running = outer

    def _tick(self, _: int, frame: FrameType | None) -> None:
        self._ticks += 1
        if self._running is not None:
            first, limit_s, on_tick = self._running
            if self._ticks > first + limit_s / TICK_S:
                # The next tick raises again, in case a bare ``except`` has caught this one.
                raise CpuLimitError
            if on_tick is not None:
                on_tick((self._ticks - first) * TICK_S, frame)
        elif not self._has_new_calls:
            self._has_timer = False
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        self._has_new_calls = False

    def forget_timer(self) -> None:
        """Note that a forked process has no timer."""
        self._has_timer = False


_WATCH: Final = _Watch()
call_with_cpu_limit: Final = _WATCH.call
os.register_at_fork(after_in_child=_WATCH.forget_timer)
# While the interpreter exits there is no handler any more, and the signal would kill the process.
atexit.register(signal.setitimer, signal.ITIMER_VIRTUAL, 0)
