"""Sends DNS queries and receives responses over the emulated network, by UDP or TCP."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.aio.stack import StackNetwork

_LENGTH_BYTES = 2


class _Waiter(asyncio.DatagramProtocol):
    """Takes one datagram for each query's id; an ICMP error ends the wait."""

    def __init__(self, queries: Sequence[bytes]) -> None:
        self._answers: dict[bytes, bytes | None] = dict.fromkeys(query[:2] for query in queries)
        self.done: asyncio.Future[list[bytes]] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if data[:2] in self._answers and not self.done.done():
            self._answers[data[:2]] = data
            responses = [response for response in self._answers.values() if response is not None]
            if len(responses) == len(self._answers):
                self.done.set_result(responses)

    def error_received(self, exc: Exception) -> None:
        if not self.done.done():
            self.done.set_exception(exc)


async def send_queries(
    network: StackNetwork,
    server: tuple[str, int],
    queries: Sequence[bytes],
    *,
    tcp: bool,
    timeout_s: float,
) -> list[bytes]:
    """Send all queries from one socket and return the answers, in the same order.

    Raises TimeoutError if one does not come, OSError if the network or the server rejects it.
    """
    async with asyncio.timeout(timeout_s):
        return await (_by_tcp if tcp else _by_udp)(network, server, queries)


async def _by_udp(
    network: StackNetwork, server: tuple[str, int], queries: Sequence[bytes]
) -> list[bytes]:
    transport, waiter = await network.create_datagram_endpoint(
        lambda: _Waiter(queries), remote_addr=server
    )
    try:
        for query in queries:
            transport.sendto(query)
        return await waiter.done
    finally:
        transport.close()


async def _by_tcp(
    network: StackNetwork, server: tuple[str, int], queries: Sequence[bytes]
) -> list[bytes]:
    reader, writer = await network.open_connection(*server)
    try:
        responses = []
        for query in queries:
            writer.write(len(query).to_bytes(_LENGTH_BYTES) + query)
            length = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
            responses.append(await reader.readexactly(length))
        return responses
    except asyncio.IncompleteReadError:
        raise ConnectionResetError("the server closed the connection") from None
    finally:
        writer.close()
