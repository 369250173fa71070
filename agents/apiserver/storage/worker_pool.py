"""Lets no request hold the event loop for long, while all others wait.

Work on many objects is done in parts, between which others have their turn.  Work on one large
object cannot be divided, nor can users' schemas and expressions, whose cost no size tells: a thread
does these, and Python changes between threads every 5 ms.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from podwire.agents.apiserver.storage.cache import Entry

    _T = TypeVar("_T")

# Objects and stored bytes of one part: 5 to 20 ms of selecting, converting and encoding.
PART_OBJECTS: Final = 50
PART_BYTES: Final = 256 * 1024
# Bytes of JSON up to which an object is handled in the event loop: 15 ms if it is all small values.
SMALL_BYTES: Final = 16 * 1024
# Large objects that are handled at the same time; more would only slow down the event loop.
THREADS: Final = 2


async def in_parts(entries: Sequence[Entry]) -> AsyncIterator[Sequence[Entry]]:
    """Yield parts of a list; between them, others have their turn."""
    begin = size = 0
    for end, entry in enumerate(entries, 1):
        size += len(entry.value)
        if size >= PART_BYTES or end - begin >= PART_OBJECTS:
            yield entries[begin:end]
            begin, size = end, 0
            await asyncio.sleep(0)
    if begin < len(entries):
        yield entries[begin:]


async def select(entries: Sequence[Entry], matches: Callable[[Entry], bool]) -> list[Entry]:
    """Return the entries that match."""
    found: list[Entry] = []
    async for part in in_parts(entries):
        found += filter(matches, part)
    return found


class Threads:
    """Does work that may take long."""

    def __init__(self, *, there_are: bool = True) -> None:
        """``there_are`` none in virtual time, where no request is late."""
        self._there_are = there_are
        self._pool: ThreadPoolExecutor | None = None

    async def do(self, size: int, work: Callable[[], _T]) -> _T:
        """Return ``work()``, which takes as long as ``size``, in bytes, lets expect."""
        return work() if size <= SMALL_BYTES else await self.apart(work)

    async def apart(self, work: Callable[[], _T]) -> _T:
        """Return ``work()``.

        It may change only what it was given, and has to copy a shared table to go through it.
        """
        if not self._there_are:
            return work()
        if self._pool is None:
            self._pool = ThreadPoolExecutor(THREADS, thread_name_prefix="large")
        return await asyncio.get_running_loop().run_in_executor(self._pool, work)

    def close(self) -> None:
        """End the threads when they have finished what they do."""
        if self._pool is not None:
            self._pool.shutdown(wait=False, cancel_futures=True)
            self._pool = None
