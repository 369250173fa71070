"""httpx from inside a pod: its transport over ``RemoteNetwork``."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from typing import TYPE_CHECKING, Any

import httpcore
import httpx

from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


def pod_transport(network: AsyncioNetwork) -> httpx.AsyncHTTPTransport:
    """Return a transport for ``httpx.AsyncClient`` that connects through a pod's network."""
    transport = httpx.AsyncHTTPTransport()
    # httpx has no argument for the network backend, but translates the errors of any pool.
    pool = httpcore.AsyncConnectionPool(
        ssl_context=ssl.create_default_context(),
        network_backend=_Backend(network),
        # The defaults of httpx, which differ from those of httpcore.
        max_connections=100,
        max_keepalive_connections=20,
        keepalive_expiry=5.0,
    )
    assign("httpx.AsyncHTTPTransport: _pool", transport, pool)
    return transport


@contextlib.asynccontextmanager
async def _translated(
    timeout: float | None, expired: type[Exception], failed: type[Exception]
) -> AsyncGenerator[None]:
    """Limit the time of an operation, and raise httpcore's errors for it."""
    try:
        async with asyncio.timeout(timeout):
            yield
    except TimeoutError as error:
        raise expired(str(error)) from error
    except OSError as error:
        raise failed(str(error)) from error


class _Backend(httpcore.AsyncNetworkBackend):
    def __init__(self, network: AsyncioNetwork) -> None:
        self._network = network

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[Any] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        async with _translated(timeout, httpcore.ConnectTimeout, httpcore.ConnectError):
            return _Stream(*await self._network.open_connection(host, port))

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class _Stream(httpcore.AsyncNetworkStream):
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        async with _translated(timeout, httpcore.ReadTimeout, httpcore.ReadError):
            return await self._reader.read(max_bytes)

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        async with _translated(timeout, httpcore.WriteTimeout, httpcore.WriteError):
            self._writer.write(buffer)
            await self._writer.drain()

    async def aclose(self) -> None:
        self._writer.close()

    async def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> httpcore.AsyncNetworkStream:
        async with _translated(timeout, httpcore.ConnectTimeout, httpcore.ConnectError):
            await self._writer.start_tls(ssl_context, server_hostname=server_hostname)
        return self

    def get_extra_info(self, info: str) -> Any:
        names = {"client_addr": "sockname", "server_addr": "peername", "ssl_object": "ssl_object"}
        if info == "is_readable":
            # The pool discards an idle connection that was closed or reset.
            has_failed = self._reader.exception() is not None
            return self._reader.at_eof() or has_failed or self._writer.is_closing()
        return self._writer.get_extra_info(names.get(info, info))
