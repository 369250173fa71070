"""Limits the CPU time of ``podwire learn replay``.

Unlike wall time, CPU time does not grow on a busy host, or while a pager blocks the output.  A
signal handler checks it, because a single command can occupy the event loop.
"""

from __future__ import annotations

import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Iterator

# For the cluster's start, the lesson's checks, and commands that take no virtual time.
BASE_LIMIT_S: Final = 120
# The session's author controls its length.
MAX_DEFAULT_LIMIT_S: Final = 1800
CHECK_INTERVAL_S: Final = 0.25
# The CPU time in which an interrupted replay must have cleaned up.
GRACE_PERIOD_S: Final = 5.0


def default_limit_s(session_ms: int) -> int:
    """Return the limit for a session of this length, which may have kept a CPU busy throughout."""
    return min(BASE_LIMIT_S + session_ms // 1000, MAX_DEFAULT_LIMIT_S)


@contextlib.contextmanager
def cpu_time_limit(limit_s: float) -> Iterator[None]:
    """Interrupt the body as Ctrl-C does when it exceeds the limit, and raise PodwireError."""
    message = (
        f"no verdict: the replay exceeded its time limit of {limit_s:g} s of CPU time; "
        "raise it with --time-limit"
    )
    deadline_s = _cpu_time_s() + limit_s
    is_exceeded = False

    def check(*_: object) -> None:
        nonlocal deadline_s, is_exceeded
        if _cpu_time_s() < deadline_s:
            return
        if is_exceeded:
            os.write(2, f"podwire: {message}\n".encode())
            os._exit(2)
        is_exceeded = True
        deadline_s = _cpu_time_s() + GRACE_PERIOD_S
        raise KeyboardInterrupt

    previous_handler = signal.signal(signal.SIGALRM, check)
    previous_timer = signal.setitimer(signal.ITIMER_REAL, CHECK_INTERVAL_S, CHECK_INTERVAL_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *previous_timer)
        signal.signal(signal.SIGALRM, previous_handler)
        if is_exceeded:
            # This also replaces any error that the interruption has caused.
            raise PodwireError(message) from None


def _cpu_time_s() -> float:
    """Return the CPU time of this process and of its finished children, which run ``jq``."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system
