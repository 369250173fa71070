"""Slows a process down by suspending it periodically."""

from __future__ import annotations

import asyncio
import signal
from typing import TYPE_CHECKING, Final

from podwire.cluster.supervisor.signals import signal_component

if TYPE_CHECKING:
    from collections.abc import Callable

# Between two pauses a process runs for this part of one, but long enough to answer what has
# arrived in between.
RUNS_FOR: Final = 0.1
MIN_RUN_S: Final = 0.02


def run_s(pause_s: float) -> float:
    """Return how long a slow process runs between two pauses."""
    return max(MIN_RUN_S, pause_s * RUNS_FOR)


async def slow_down(pid_of: Callable[[], int], pause_s: float) -> None:
    """Stop a process for ``pause_s`` at a time, until cancelled.

    ``pid_of`` returns 0 while it does not run: it may crash and start again.
    """
    while True:
        pid = pid_of()
        if pid:
            signal_component(pid, signal.SIGSTOP)
            try:
                await asyncio.sleep(pause_s)
            finally:
                if pid_of() == pid:
                    signal_component(pid, signal.SIGCONT)
        await asyncio.sleep(run_s(pause_s))
