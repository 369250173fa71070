"""Pauses a daemon that shares its process with others."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

# How long a slow daemon works through its backlog before it pauses again.
BURST_S: Final = 0.05
# The packets that wait for a paused daemon, about as many as a socket's receive buffer holds.
MAX_PACKETS: Final = 256


class Gate:
    """A daemon waits here before it acts; without a fault that takes no time."""

    def __init__(self) -> None:
        self.is_open = True
        # The daemon's process is gone, so it does not accept connections either.
        self.is_dead = False
        # It has no fault; code that runs for every packet tests this before it calls ``holds``.
        self.is_healthy = True
        self._held: dict[Callable[[], object], None] = {}
        self._releasing: asyncio.Handle | None = None
        self._delay_s = 0.0
        self._burst_ends_at = 0.0
        self._changed: asyncio.Event | None = None

    def set(self, *, is_open: bool, is_dead: bool, delay_s: float) -> None:
        """Change the state, and wake the waiting tasks."""
        self.is_open, self.is_dead, self._delay_s = is_open, is_dead, delay_s
        self.is_healthy = is_open and not delay_s
        if self._changed is not None:
            self._changed.set()
            self._changed = None
        if self._releasing is not None:
            self._releasing.cancel()
            self._releasing = None
        if is_open and self._held:
            self._release()

    def holds(self, call: Callable[[], object], *, is_packet: bool = False) -> bool:
        """For callbacks: return True if the daemon is paused, and make ``call`` when it resumes.

        Calls keep their order, and equal ones are made once.  Excess packets are dropped.
        """
        if self.is_healthy:
            return False
        loop = asyncio.get_running_loop()
        if self.is_open and not self._held and loop.time() < self._burst_ends_at:
            return False
        if not self.is_dead and not (is_packet and len(self._held) >= MAX_PACKETS):
            self._held[call] = None
        if self.is_open and self._releasing is None:
            self._releasing = loop.call_later(self._delay_s, self._release)
        return True

    def discard_held(self) -> None:
        """Forget the calls of a daemon that has ended."""
        self._held.clear()

    def _release(self) -> None:
        held, self._held, self._releasing = self._held, {}, None
        loop = asyncio.get_running_loop()
        for call in held:
            self._burst_ends_at = loop.time() + BURST_S
            call()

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
