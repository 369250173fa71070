"""UDP for agnhost's programs: a responding server, and a single request with its reply."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.images.agnhost.http_client import RequestError, os_reason
from podwire.emulator.userland.images.agnhost.server_base import go_address

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.workloads.context import ContainerContext

# How long netexec waits for a datagram, and how much of it it reads.
TIMEOUT_S: Final = 5.0
READ_BYTES: Final = 2048


class DatagramResponder(asyncio.DatagramProtocol):
    """Answers each datagram with what ``answer(data, client)`` returns, unless that is empty."""

    def __init__(self, response: Callable[[bytes, str], bytes]) -> None:
        self._respond = response
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport for the answers."""
        assert isinstance(transport, asyncio.DatagramTransport)
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        """Answer one datagram."""
        response = self._respond(data[:READ_BYTES], go_address(addr))
        if response and self._transport is not None:
            self._transport.sendto(response, addr)


class _OneReply(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self.response.done():
            self.response.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.response.done():
            self.response.set_exception(exc)


async def exchange(ctx: ContainerContext, address: str, port: int, data: bytes) -> str:
    """Send a datagram and return what comes back; raises RequestError with netexec's words."""
    try:
        response = await exchange_datagram(ctx, address, port, data, TIMEOUT_S)
    except TimeoutError:
        reason = f"read udp {join_host_port(address, port)}: i/o timeout"
        raise RequestError(f"reading from udp connection failed. err:'{reason}'") from None
    except OSError as error:
        reason = f"read udp {join_host_port(address, port)}: read: {os_reason(error)}"
        raise RequestError(f"reading from udp connection failed. err:'{reason}'") from None
    return response[:READ_BYTES].decode("utf-8", "replace")


async def exchange_datagram(
    ctx: ContainerContext, address: str, port: int, data: bytes, timeout_s: float | None
) -> bytes:
    """Send a datagram and return what comes back; raises OSError, TimeoutError without errno."""
    transport, protocol = await ctx.network.create_datagram_endpoint(
        _OneReply, remote_addr=(address or "127.0.0.1", port)
    )
    try:
        transport.sendto(data)
        async with asyncio.timeout(timeout_s):
            return await protocol.response
    finally:
        transport.close()
