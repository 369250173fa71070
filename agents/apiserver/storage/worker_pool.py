"""A thread pool for work that would block the event loop.

Work on one large object cannot be split into chunks, and the cost of user-defined schemas and
expressions cannot be predicted.  Both run in a thread; Python switches threads every 5 ms.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable


# Bytes of JSON up to which an object is handled in the event loop: 15 ms if it is all small values.
SMALL_BYTES: Final = 16 * 1024
# Large objects that are handled at the same time; more would only slow down the event loop.
THREADS: Final = 2


class WorkerPool:
    """Runs slow functions outside the event loop."""

    def __init__(self, *, enabled: bool = True) -> None:
        """A disabled pool runs everything inline, as virtual time requires."""
        self._enabled = enabled
        self._pool: ThreadPoolExecutor | None = None

    async def run_if_large[T](self, size: int, work: Callable[[], T]) -> T:
        """Return ``work()``, using a thread only if its input of ``size`` bytes is large."""
        return work() if size <= SMALL_BYTES else await self.run(work)

    async def run[T](self, work: Callable[[], T]) -> T:
        """Return ``work()``, computed in a thread.

        The function may modify only its own inputs, and must copy a shared table to iterate it.
        """
        if not self._enabled:
            return work()
        if self._pool is None:
            self._pool = ThreadPoolExecutor(THREADS, thread_name_prefix="large")
        return await asyncio.get_running_loop().run_in_executor(self._pool, work)

    def close(self) -> None:
        """Stop the threads after their current work."""
        if self._pool is not None:
            self._pool.shutdown(wait=False, cancel_futures=True)
            self._pool = None
