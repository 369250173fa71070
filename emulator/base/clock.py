"""The clock that components receive, so that the same code runs in real and in virtual time.

Code that runs in both modes takes a ``Clock`` or uses its event loop's time.  Code that deals only
with the real host, such as the CLI and the supervisor of processes, may call ``time`` directly.
"""

from __future__ import annotations

import datetime
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

# The CPU time of the calling thread.  A browser has one thread, and only the process's clock.
thread_time: Callable[[], float] = getattr(time, "thread_time", time.process_time)


class Clock:
    """Monotonic seconds for durations, and the wall clock for timestamps.

    ``monotonic()`` returns seconds that never decrease, and ``time()`` the Unix time.  To wait, use
    asyncio's functions, which follow virtual time too.

    The host's wall clock jumps when the host wakes up or its time is set.
    In virtual time, the wall clock is an epoch plus the monotonic clock.
    """

    __slots__ = ("can_jump", "monotonic", "time")

    def __init__(self, monotonic: Callable[[], float], wall: float | Callable[[], float]) -> None:
        """``wall`` returns the Unix time, or is the Unix time at which ``monotonic()`` is 0."""
        self.monotonic = monotonic
        self.can_jump = callable(wall)
        # Returns the seconds since 1970-01-01 UTC.
        self.time: Callable[[], float] = wall if callable(wall) else lambda: wall + monotonic()

    def rfc3339(self) -> str:
        """Return the time in the format of ``metadata.creationTimestamp``: UTC, whole seconds."""
        return (
            datetime.datetime.fromtimestamp(self.time(), datetime.UTC)
            .replace(microsecond=0, tzinfo=None)
            .isoformat()
            + "Z"
        )


def real_clock() -> Clock:
    """Return the host's clocks; the stock event loop's timers use the same monotonic one."""
    return Clock(time.monotonic, time.time)


def unfrozen_s() -> float:
    """Return monotonic seconds that advance even if a test's freezegun stops ``time.monotonic``."""
    return time.clock_gettime(time.CLOCK_MONOTONIC)


def uptime_s() -> float:
    """Seconds of a clock that is never set and, on Linux, also runs while the machine sleeps."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def loop_clock(loop: asyncio.AbstractEventLoop, epoch: float) -> Clock:
    """A clock over a loop's own time, for virtual worlds; ``epoch`` is the Unix time at 0."""
    return Clock(loop.time, epoch)
