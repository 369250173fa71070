"""The host's real sockets, for code that otherwise runs on an emulated network."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, Any

from podwire.emulator.base import linux
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable


class HostNetwork(AsyncioNetwork):
    """Delegates to the running event loop."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        found = await self.loop.getaddrinfo(host, None, family=family, type=socket.SOCK_STREAM)
        return [str(address[0]) for *_, address in found]

    async def create_connection[P: asyncio.BaseProtocol](
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        family: int = 0,
        local_addr: tuple[str, int] | None = None,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        name = None if ssl is None else server_hostname
        return await self.loop.create_connection(
            factory, host, port, family=family, local_addr=local_addr, ssl=ssl, server_hostname=name
        )

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        backlog: int = 100,
    ) -> Any:
        try:
            server: Any = await self.loop.create_server(
                factory, host, port, family=socket.AddressFamily(family), backlog=backlog
            )
        except OverflowError:
            raise linux.error(linux.EINVAL, f"invalid port {port}") from None
        server.address = server.sockets[0].getsockname()[:2]
        return server

    async def create_datagram_endpoint[D: asyncio.DatagramProtocol](
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
        *,
        family: int = 0,
    ) -> tuple[asyncio.DatagramTransport, D]:
        return await self.loop.create_datagram_endpoint(
            factory, local_addr, remote_addr, family=family
        )
