"""Delays the responses of chosen machines, as a busy host or a stuck process does."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.host.control.transport import Connector, Streams


class LateMachines:
    """A transport whose connections to some machines wait until ``released`` is set."""

    def __init__(self, transport: Connector, *names: str) -> None:
        self._transport = transport
        self._names = names
        self.released = asyncio.Event()

    async def connect(self, address: str) -> Streams:
        if Path(address).stem in self._names:
            await self.released.wait()
        return await self._transport.connect(address)
