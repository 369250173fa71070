"""Limits the CPU time of ``podwire learn replay``.

Unlike wall time, CPU time does not grow on a busy host, or while a pager blocks the output.  A
signal handler checks it, because a single command can occupy the event loop.
"""

from __future__ import annotations

import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

# For the cluster's start, the lesson's checks, and commands that take no virtual time.
BASE_LIMIT_S: Final = 120
# The session's author controls its length.
MAX_DEFAULT_LIMIT_S: Final = 1800
CHECK_INTERVAL_S: Final = 0.25


def default_limit_s(session_ms: int) -> int:
    """Return the limit for a session of this length, which may have kept a CPU busy throughout."""
    return min(BASE_LIMIT_S + session_ms // 1000, MAX_DEFAULT_LIMIT_S)


@contextlib.contextmanager
def cpu_time_limit(limit_s: float) -> Iterator[None]:
    """Exit the process with 2 when the body exceeds the limit.

    An exception at an arbitrary point would leave the cluster's tasks unable to stop cleanly.  The
    next virtual cluster removes this one's temporary directory, as after a kill.
    """
    message = (
        f"no verdict: the replay exceeded its time limit of {limit_s:g} s of CPU time; "
        "raise it with --time-limit"
    )
    deadline_s = _cpu_time_s() + limit_s

    def check(*_: object) -> None:
        if _cpu_time_s() >= deadline_s:
            with contextlib.suppress(OSError):
                os.write(2, f"podwire: {message}\n".encode())
            os._exit(2)

    previous_handler = signal.signal(signal.SIGALRM, check)
    previous_timer = signal.setitimer(signal.ITIMER_REAL, CHECK_INTERVAL_S, CHECK_INTERVAL_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *previous_timer)
        signal.signal(signal.SIGALRM, previous_handler)


def _cpu_time_s() -> float:
    """Return the CPU time of this process and of its finished children, which run ``jq``."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system
