"""Aligns periodic work, so that an idle process rarely wakes up.

A wakeup costs more than most such work, because the CPU caches are cold.  So periods expire at
multiples of their length, on the clock that all processes of the host share: a node's 5, 10 and 15
second tasks share one wakeup, and servers handle many nodes in one.
"""

from __future__ import annotations

import asyncio
from typing import Final

# A timer may fire a little early; the tick that it represents is not the next one.
EARLY_S: Final = 0.001


def next_tick(now: float, period_s: float) -> float:
    """The first multiple of the period that is to come."""
    return ((now + EARLY_S) // period_s + 1) * period_s


async def until_tick(period_s: float) -> None:
    """Wait for it: up to one period."""
    now = asyncio.get_running_loop().time()
    await asyncio.sleep(next_tick(now, period_s) - now)
