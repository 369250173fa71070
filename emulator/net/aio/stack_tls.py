"""The server's side of TLS over the emulated network."""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


class TlsAccepting(asyncio.Protocol):
    """Makes the handshake of one accepted connection, then gives it to the server's protocol.

    ``factory`` makes that protocol.  A client that fails the handshake is disconnected.
    """

    def __init__(
        self,
        factory: Callable[[], asyncio.Protocol],
        context: ssl.SSLContext,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._factory = factory
        self._context = context
        self._loop = loop
        # What the client sent right behind its handshake, before the server's protocol is there.
        self._early: list[bytes] = []
        self._ended = False
        self._handshake: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin the handshake; until then nothing may be read."""
        assert isinstance(transport, asyncio.Transport)
        transport.pause_reading()
        self._handshake = self._loop.create_task(self._secure(transport), name="tls.handshake")

    def data_received(self, data: bytes) -> None:
        """Keep decrypted data; TLS itself limits what can come in one turn of the loop."""
        self._early.append(data)

    def eof_received(self) -> bool:
        """Remember that the client has already closed; asyncio then closes the connection."""
        self._ended = True
        return False

    async def _secure(self, transport: asyncio.Transport) -> None:
        try:
            secure = await self._loop.start_tls(transport, self, self._context, server_side=True)
        except OSError, ssl.SSLError:
            transport.abort()
            return
        if secure is None or secure.is_closing() or self._ended:
            return
        protocol = self._factory()
        secure.set_protocol(protocol)
        protocol.connection_made(secure)
        if self._early:  # in one call: the protocol may replace itself
            protocol.data_received(b"".join(self._early))
