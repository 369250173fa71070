"""Listening TCP sockets of simulated hosts."""

from __future__ import annotations

import asyncio
import contextvars
import socket
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.waits import shielded
from podwire.emulator.net.aio.stack_tls import TlsAccepting

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from podwire.emulator.net.sim.fabric import Fabric
    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.stream import SimStreamTransport

# Connections that wait for ``serve``; more are reset.  Linux's net.core.somaxconn.
MAX_BACKLOG: Final = 4096
# The first byte of a TLS connection: a handshake record.
_TLS_HANDSHAKE: Final = 0x16


class SimServer(asyncio.AbstractServer):
    """Both a listening socket and its asyncio server; connections wait until ``serve``."""

    family = socket.AF_INET
    # Servers set it as they do on a ``GuardedSocket``; it has no effect here.
    tls: ssl.SSLContext | None = None
    # Whether a TLS server also accepts plaintext connections.
    accepts_plaintext = False

    def __init__(
        self, fabric: Fabric, host: SimHost, addresses: tuple[tuple[str, int], ...]
    ) -> None:
        self.host = host
        self.addresses = addresses
        # Called when a connection enters the backlog.
        self.on_readable: Callable[[], object] | None = None
        # Decides by a client's address and the ``syn`` of ``Fabric.connect`` whether to respond.
        self.admits: Callable[[str, Any], bool] | None = None
        self._fabric = fabric
        self._factory: Callable[[], Any] | None = None
        self._backlog: list[SimStreamTransport] = []
        # A dictionary keeps the order, which must not differ between two runs of a seed.
        self._accepted: weakref.WeakKeyDictionary[SimStreamTransport, None]
        self._accepted = weakref.WeakKeyDictionary()
        self._context = contextvars.copy_context()
        self._closed: asyncio.Future[None] = fabric.loop.create_future()

    def serve(self, factory: Callable[[], Any], tls: ssl.SSLContext | None = None) -> SimServer:
        """Accept the waiting connections and all later ones."""
        self._factory = factory
        if tls is not None:
            loop = self._fabric.loop

            def secure() -> asyncio.Protocol:
                return TlsAccepting(factory, tls, loop)

            self._factory = secure
            if self.accepts_plaintext:
                self._factory = lambda: _TlsOrPlaintext(secure, factory)
        while self._backlog:
            self.accept(self._backlog.pop(0))
        return self

    def accept(self, transport: SimStreamTransport) -> None:
        """Take a new connection; its protocol runs on this server's host."""
        if (factory := self._factory) is not None:
            self._accepted[transport] = None
            self._context.copy().run(lambda: transport.start(factory()))
        elif len(self._backlog) >= MAX_BACKLOG:
            transport.abort()
        else:
            self._backlog.append(transport)
            if self.on_readable is not None:
                self.on_readable()

    # The socket

    @property
    def is_readable(self) -> bool:
        return bool(self._backlog)

    def getsockname(self) -> tuple[str, int]:
        return self.addresses[0]

    def listen(self, backlog: int) -> None:
        """Do nothing: the socket listens from its creation."""

    def setsockopt(self, *_: object) -> None:
        """Do nothing: simulated connections have no headers, so ``admits`` checks options."""

    def __enter__(self) -> SimServer:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    # The server

    @property
    def sockets(self) -> tuple[SimServer]:
        return (self,)

    def is_serving(self) -> bool:
        return not self._closed.done()

    async def start_serving(self) -> None:
        """Do nothing: the server accepts connections from ``serve`` on."""

    async def serve_forever(self) -> None:
        """Return when closed; close when cancelled."""
        try:
            await shielded(self._closed)
        finally:
            self.close()

    def close(self) -> None:
        """Stop listening and reset the backlog; accepted connections stay open."""
        self._fabric.close_server(self)
        while self._backlog:
            self._backlog.pop().abort()
        if not self._closed.done():
            self._closed.set_result(None)

    def close_clients(self) -> None:
        """Close the connections that were accepted."""
        for transport in [*self._accepted]:
            transport.close()

    def abort_clients(self) -> None:
        """Reset the connections that were accepted."""
        for transport in [*self._accepted]:
            transport.abort()

    async def wait_closed(self) -> None:
        """Return once the socket no longer listens."""
        await shielded(self._closed)

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._fabric.loop


class _TlsOrPlaintext(asyncio.Protocol):
    """Chooses a connection's protocol by its first byte."""

    def __init__(self, secure: Callable[[], Any], plain: Callable[[], Any]) -> None:
        self._secure, self._plain = secure, plain
        self._transport: Any = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._transport.unread(data)
        self._transport.start((self._secure if data[0] == _TLS_HANDSHAKE else self._plain)())
