"""Waits for the effects of other tasks or the network, with enough time for a busy host.

Times are those of the running loop, so they are virtual in a simulation.  Synchronous tests use
``wait_for`` of ``harness``.
"""

from __future__ import annotations

import asyncio
import inspect
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

# Only a failing test waits this long; a busy machine may stall for seconds.
DEADLINE_S = 60.0


async def until(
    condition: Callable[[], object],
    what: str = "",
    within_s: float = DEADLINE_S,
    *,
    every_s: float = 0.002,
) -> Any:
    """Return the condition's first true value; AssertionError with ``what`` after the deadline.

    The condition may return a coroutine, whose result counts.
    """
    try:
        async with asyncio.timeout(within_s):
            while True:
                value = condition()
                if inspect.iscoroutine(value):
                    value = await value
                if value:
                    return value
                await asyncio.sleep(every_s)
    except TimeoutError:
        raise AssertionError(f"not within {within_s} s: {what or condition}") from None
