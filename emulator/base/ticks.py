"""Periodic work at the same instants, so that an idle process wakes seldom.

To wake costs more than most of such work, for the processor's caches are cold then.  So periods
end at multiples of their length, on the clock that all processes of a machine share: what a node
does every 5, 10 and 15 seconds is one waking, and servers answer many nodes in one.
"""

from __future__ import annotations

import asyncio
from typing import Final

# A timer may fire a little early; the tick that it stands for is not the next one.
EARLY_S: Final = 0.001


def next_tick(now: float, period_s: float) -> float:
    """The first multiple of the period that is to come."""
    return ((now + EARLY_S) // period_s + 1) * period_s


async def until_tick(period_s: float) -> None:
    """Wait for it: up to one period."""
    now = asyncio.get_running_loop().time()
    await asyncio.sleep(next_tick(now, period_s) - now)
