"""A network that is looked up for each new socket, such as that of a workload's current pod."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

# The host's numbers for the errors of lookups.
_LOOKUP_ERRORS: Final = {
    number: getattr(socket, name, socket.EAI_NONAME)
    for name, number in vars(linux).items()
    if name.startswith("EAI_")
}


class ChosenNetwork(AsyncioNetwork):
    """Chooses the pod for each new socket, so that it follows pods that are replaced."""

    def __init__(self, choose: Callable[[], Awaitable[AsyncioNetwork]]) -> None:
        self._choose = choose

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """See ``AsyncioNetwork``."""
        return asyncio.get_running_loop()

    async def _call(self, method: str, *arguments: Any, **options: Any) -> Any:
        try:
            return await getattr(await self._choose(), method)(*arguments, **options)
        except socket.gaierror as error:
            if number := _LOOKUP_ERRORS.get(linux.errno_of(error)):
                error.errno, error.args = number, (number, error.strerror)
            raise

    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        """See ``AsyncioNetwork``."""
        return [*await self._call("getaddrinfo", host, family=family)]

    async def create_connection(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await self._call("create_connection", *arguments, **options)

    async def create_server(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await self._call("create_server", *arguments, **options)

    async def create_datagram_endpoint(self, *arguments: Any, **options: Any) -> Any:
        """See ``AsyncioNetwork``."""
        return await self._call("create_datagram_endpoint", *arguments, **options)
