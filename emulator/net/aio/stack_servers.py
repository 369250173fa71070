"""How a node's programs reach servers that have no emulated kernel: the API server and etcd."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.owner import CURRENT_OWNER, SERVER_CLIENT

if TYPE_CHECKING:
    import asyncio
    import ssl as ssl_module
    from collections.abc import Callable, Iterable

    from podwire.emulator.net.aio.layer import Layer
    from podwire.emulator.net.aio.stack import StackNetwork


class Via(NamedTuple):
    """A proxy that takes the connections for a server.

    If it ends TLS itself, clients use ``tls`` and verify its certificate for ``name``.
    """

    host: str
    port: int
    tls: ssl_module.SSLContext | None = None
    name: str = ""


class Server(NamedTuple):
    """A server's real address, and the emulated one where the boundary stack relays to it.

    ``socket`` is the path of a unix socket where it serves the same without TLS, if there is one.
    """

    host: str
    host_port: int
    ip: str
    port: int
    socket: str = ""
    via: Via | None = None


class ServerNetwork:
    """Connects to servers by their real addresses, over the emulated network.

    If ``is_emulated`` is False for a server's emulated address, the host's network is used, and
    for unknown servers always.  ``movable(protocol, server, has_tls)`` then returns the layer that
    can take the connection to the emulated network later.
    """

    def __init__(
        self,
        network: StackNetwork,
        servers: Iterable[Server],
        is_emulated: Callable[[str], bool],
        movable: Callable[[asyncio.BaseProtocol, Server, bool], Layer],
    ) -> None:
        self._network = network
        self._servers = {(server.host, server.host_port): server for server in servers}
        self._is_emulated = is_emulated
        self._movable = movable

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._network.loop

    async def create_connection[P: asyncio.BaseProtocol](
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        ssl: ssl_module.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """As asyncio's; certificates are checked for the real address."""
        if ssl is not None and server_hostname is None:
            server_hostname = host
        server = self._servers.get((host, port))
        if server is not None and (via := server.via) is not None:
            host, port = via.host, via.port
            if ssl is not None and via.tls is not None:
                ssl, server_hostname = via.tls, via.name
        if server is not None and self._is_emulated(server.ip):
            # The socket is a daemon's, even if a container's task has caused the request.
            caller = CURRENT_OWNER.get()
            CURRENT_OWNER.set(SERVER_CLIENT)
            try:
                return await self._network.create_connection(
                    factory, server.ip, server.port, ssl=ssl, server_hostname=server_hostname
                )
            finally:
                CURRENT_OWNER.set(caller)
        if server is None:
            return await self.loop.create_connection(
                factory, host, port, ssl=ssl, server_hostname=server_hostname
            )
        protocol = factory()
        layer = self._movable(protocol, server, ssl is not None)
        if server.socket:
            # The unix socket is missing while the server restarts; clients then wait at its port.
            with contextlib.suppress(OSError):
                await self.loop.create_unix_connection(lambda: layer, server.socket)
                return layer, protocol
        await self.loop.create_connection(
            lambda: layer, host, port, ssl=ssl, server_hostname=server_hostname
        )
        return layer, protocol
