"""A network that is looked up for each new socket, such as that of a workload's current pod."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable


class ChosenNetwork(AsyncioNetwork):
    """Chooses the pod for each new socket, so that it follows pods that are replaced."""

    def __init__(self, choose: Callable[[], Awaitable[AsyncioNetwork]]) -> None:
        self._choose = choose

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """See ``AsyncioNetwork``."""
        return asyncio.get_running_loop()

    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        """See ``AsyncioNetwork``."""
        return await (await self._choose()).getaddrinfo(host, family=family)

    async def create_connection(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await (await self._choose()).create_connection(*arguments, **options)

    async def create_server(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await (await self._choose()).create_server(*arguments, **options)

    async def create_datagram_endpoint(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await (await self._choose()).create_datagram_endpoint(*arguments, **options)
