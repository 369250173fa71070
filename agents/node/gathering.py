"""Lets a node that starts with many others learn of them all at once.

One by one, each of N nodes would wake for each other one: that is most of a large cluster's start.
So it becomes ready alone, and the supervisor says when all are
(``cluster/supervisor/starting.py``).
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


class Gathering:
    """What the daemons of one node wait for before they read the other nodes."""

    def __init__(self, *, is_over: bool) -> None:
        self._is_over = asyncio.Event()
        if is_over:
            self._is_over.set()
        self._readers = 0
        self._have_read = asyncio.Event()

    @contextlib.asynccontextmanager
    async def reading_nodes(self) -> AsyncIterator[None]:
        """Wait until all are there; the block reads them."""
        self._readers += 1
        self._have_read.clear()
        try:
            await self._is_over.wait()
            yield
        finally:
            self._readers -= 1
            if not self._readers:
                self._have_read.set()

    async def end(self) -> None:
        """All are there; returns when the daemons have read them."""
        self._is_over.set()
        if self._readers:
            await self._have_read.wait()
