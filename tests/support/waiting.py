"""Waits for the effects of other tasks or the network, with enough time for a busy host."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

# Only a failing test waits this long; a busy machine may stall for seconds.
DEADLINE_S = 60.0


async def until(
    condition: Callable[[], object], what: str = "", within_s: float = DEADLINE_S
) -> None:
    """Return as soon as the condition holds; AssertionError with ``what`` after the deadline."""
    try:
        async with asyncio.timeout(within_s):
            while not condition():
                await asyncio.sleep(0.002)
    except TimeoutError:
        raise AssertionError(f"not within {within_s} s: {what or condition}") from None
