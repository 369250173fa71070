"""Sockets that served code connects with ``loop.sock_connect``.

The real socket stays unconnected, and only identifies the connection in the pod.
"""

from __future__ import annotations

import asyncio
import weakref
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import socket

    from podwire.emulator.testing.serving.network.transports import PodTransport


class RawConnection:
    """A connection for ``loop.sock_recv`` and ``sock_sendall``, unless a protocol takes it over."""

    def __init__(self, transport: PodTransport) -> None:
        self.transport = transport
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def _started(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._streams is None:
            reader = asyncio.StreamReader()
            protocol = asyncio.StreamReaderProtocol(reader)
            self.transport.start(protocol)
            loop = asyncio.get_running_loop()
            self._streams = reader, asyncio.StreamWriter(self.transport, protocol, reader, loop)
        return self._streams

    async def sock_recv(self, size: int) -> bytes:
        """Receive up to ``size`` bytes."""
        return await self._started()[0].read(size)

    async def sock_recv_into(self, buffer: bytearray | memoryview) -> int:
        """Receive into a buffer, and return the number of bytes."""
        data = await self.sock_recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    async def sock_sendall(self, data: bytes) -> None:
        """Send all of ``data``."""
        writer = self._started()[1]
        writer.write(data)
        await writer.drain()


RAW: Final[weakref.WeakKeyDictionary[socket.socket, RawConnection]] = weakref.WeakKeyDictionary()
