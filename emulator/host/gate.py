"""Pauses a daemon that shares its process with others."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

# How long a slow daemon works through its backlog before it pauses again.
BURST_S: Final = 0.05


class Gate:
    """A daemon waits here before it acts; without a fault that takes no time."""

    def __init__(self) -> None:
        self.is_open = True
        # The daemon's process is gone, so it does not accept connections either.
        self.is_dead = False
        self._delay_s = 0.0
        self._burst_ends_at = 0.0
        self._changed: asyncio.Event | None = None

    def set(self, *, is_open: bool, is_dead: bool, delay_s: float) -> None:
        """Change the state, and wake the waiting tasks."""
        self.is_open, self.is_dead, self._delay_s = is_open, is_dead, delay_s
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    async def until_open(self) -> None:
        """Wait while the daemon is down or hangs."""
        while not self.is_open:
            await self._until_changed()

    async def before_sync(self) -> None:
        """Like ``until_open``, and also wait for the delay of a slow daemon."""
        if self._delay_s and (now := asyncio.get_running_loop().time)() >= self._burst_ends_at:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._delay_s):
                    await self._until_changed()
            self._burst_ends_at = now() + BURST_S
        await self.until_open()

    async def _until_changed(self) -> None:
        self._changed = self._changed or asyncio.Event()
        await self._changed.wait()
