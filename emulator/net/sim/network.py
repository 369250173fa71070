"""The fabric as a network for clients that want one: ``RestClient(…, network=FabricNetwork())``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, TypeVar

from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

if TYPE_CHECKING:
    from collections.abc import Callable

P = TypeVar("P", bound=asyncio.BaseProtocol)
D = TypeVar("D", bound=asyncio.DatagramProtocol)


class FabricNetwork(AsyncioNetwork):
    """Connections and servers of the host whose task uses it."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def getaddrinfo(self, host: str) -> list[str]:
        """See ``AsyncioNetwork``."""
        return [str(found[4][0]) for found in await self.loop.getaddrinfo(host, 0)]

    async def create_connection(
        self, factory: Callable[[], P], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, P]:
        """See ``AsyncioNetwork``; there is no TLS in it."""
        if options.get("ssl") is None:
            options.clear()
        connected: tuple[asyncio.Transport, P]
        connected = await self.loop.create_connection(factory, host, port, **options)
        return connected

    async def create_server(
        self, factory: Callable[[], asyncio.BaseProtocol], host: str | None, port: int, **_: Any
    ) -> Any:
        """See ``AsyncioNetwork``."""
        return await self.loop.create_server(factory, host, port)

    async def create_datagram_endpoint(
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
    ) -> tuple[asyncio.DatagramTransport, D]:
        """See ``AsyncioNetwork``."""
        return await self.loop.create_datagram_endpoint(factory, local_addr, remote_addr)
