"""asyncio streams and TLS on top of any network that creates connections and servers."""

from __future__ import annotations

import asyncio
import socket
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Iterable


DEFAULT_STREAM_LIMIT: Final = 64 * 1024  # asyncio's own default for StreamReader
HIGH_WATER: Final = 64 * 1024  # asyncio's default for stock transports


class AsyncioNetwork(ABC):
    """asyncio's network functions inside a pod or node; ``Cluster.network`` returns one."""

    @property
    @abstractmethod
    def loop(self) -> asyncio.AbstractEventLoop: ...

    @abstractmethod
    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        """The addresses of a name or literal, best first; socket.gaierror if it has none.

        Here and below, ``family`` is ``socket.AF_INET``, ``socket.AF_INET6``, or 0 for both.
        """

    @abstractmethod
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
        """Like ``loop.create_connection``."""

    @abstractmethod
    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        backlog: int = 100,
    ) -> Any:
        """Like ``loop.create_server``; the server has its ``address``.

        The host None is every address of both families.  So is ``::``, but with one IPv6 socket.
        """

    @abstractmethod
    async def create_datagram_endpoint[D: asyncio.DatagramProtocol](
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
        *,
        family: int = 0,
    ) -> tuple[asyncio.DatagramTransport, D]:
        """Like ``loop.create_datagram_endpoint``."""

    async def open_connection(
        self,
        host: str,
        port: int,
        *,
        family: int = 0,
        limit: int = DEFAULT_STREAM_LIMIT,
        local_addr: tuple[str, int] | None = None,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Like ``asyncio.open_connection``."""
        reader = asyncio.StreamReader(limit=limit, loop=self.loop)
        protocol = asyncio.StreamReaderProtocol(reader, loop=self.loop)
        transport, _ = await self.create_connection(
            lambda: protocol,
            *(host, port),
            family=family,
            local_addr=local_addr,
            ssl=ssl,
            server_hostname=server_hostname,
        )
        return reader, asyncio.StreamWriter(transport, protocol, reader, self.loop)

    async def start_server(
        self,
        client_connected: Callable[
            [asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None] | None
        ],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        limit: int = DEFAULT_STREAM_LIMIT,
        backlog: int = 100,
    ) -> Any:
        """Like ``asyncio.start_server``."""

        def factory() -> asyncio.StreamReaderProtocol:
            reader = asyncio.StreamReader(limit=limit, loop=self.loop)
            return asyncio.StreamReaderProtocol(reader, client_connected, loop=self.loop)

        return await self.create_server(factory, host, port, family=family, backlog=backlog)


def of_family(addresses: Iterable[str], family: int) -> list[str]:
    """Return the literal addresses of ``socket.AF_INET`` or ``AF_INET6``, or all for 0."""
    if family not in (0, socket.AF_INET, socket.AF_INET6):
        raise socket.gaierror(linux.EAI_FAMILY, "ai_family not supported")
    is_ipv6 = family == socket.AF_INET6
    return [each for each in addresses if not family or (":" in each) == is_ipv6]


async def start_tls[P: asyncio.BaseProtocol](
    transport: asyncio.Transport, protocol: P, context: ssl.SSLContext, name: str
) -> tuple[asyncio.Transport, P]:
    """Put TLS on a new connection whose protocol has not begun, and begin it."""
    loop = asyncio.get_running_loop()
    try:
        secure = await loop.start_tls(transport, protocol, context, server_hostname=name)
    except BaseException:
        transport.abort()
        raise
    assert secure is not None
    protocol.connection_made(secure)
    return secure, protocol


def write_buffer_limits(high: int | None, low: int | None) -> tuple[int, int]:
    """Complete and check the arguments of ``set_write_buffer_limits``, as asyncio does."""
    if high is None:
        high = HIGH_WATER if low is None else 4 * low
    if low is None:
        low = high // 4
    if not high >= low >= 0:
        raise ValueError(f"high ({high!r}) must be >= low ({low!r}) must be >= 0")
    return high, low


def feed(protocol: asyncio.BaseProtocol, data: bytes, is_lost: Callable[[], bool]) -> None:
    """Pass received bytes to a protocol of either kind."""
    if not isinstance(protocol, asyncio.BufferedProtocol):
        protocol.data_received(data)  # type: ignore[attr-defined]
        return
    view = memoryview(data)
    while view and not is_lost():
        buffer = memoryview(protocol.get_buffer(len(view)))
        size = min(len(buffer), len(view))
        if not size:
            raise RuntimeError("get_buffer() returned an empty buffer")
        buffer[:size] = view[:size]
        view = view[size:]
        protocol.buffer_updated(size)
