"""What a client and a server do on a connection, on Linux and in pods alike."""

from __future__ import annotations

import asyncio
import math
import statistics
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Awaitable, Sequence

    from tests.generated.tcp.rows import Row

PORT: Final = 7000
REQUESTS: Final = 60
RESPONSE_BYTES: Final = 100


class End(Protocol):
    """One end of a connection, with Nagle's algorithm off."""

    async def send(self, size: int) -> None:
        """Write this many bytes."""

    async def receive(self, size: int) -> None:
        """Wait for this many bytes, and read them as they arrive."""


class Stream(asyncio.Protocol):
    """An ``End`` on asyncio's transports."""

    def __init__(self) -> None:
        self._unread = self._wanted = 0
        self._has_enough = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self._unread += len(data)
        if self._unread >= self._wanted:
            self._has_enough.set()

    async def send(self, size: int) -> None:
        self.transport.write(bytes(size))

    async def receive(self, size: int) -> None:
        self._wanted = size
        while self._unread < size:
            self._has_enough.clear()
            await self._has_enough.wait()
        self._unread -= size


class Run(NamedTuple):
    """One measurement.  Retransmissions are those of both ends; a transfer has no latencies."""

    goodput_kbit: float
    retransmissions: float = 0
    median_ms: float = 0
    p95_ms: float = 0


def spread(runs: Sequence[Run]) -> float:
    """Return the relative standard deviation of the goodput."""
    return statistics.pstdev(math.log(run.goodput_kbit) for run in runs)


async def measure(row: Row, client: End, accepted: Awaitable[End]) -> Run:
    """Run a row's workload.  The time excludes the handshake, where one loss costs a second."""
    now, size = asyncio.get_running_loop().time, int(row.size)

    async def download() -> None:
        await (await accepted).receive(size)

    if not row.load:
        connected_at = now()
        await asyncio.gather(client.send(size), download())
        return Run(size * 8 / 1000 / (now() - connected_at))
    interval_s = size * 8 / (row.rate * 1000 * row.load / 100)
    due = [now() + index * interval_s for index in range(REQUESTS)]
    sent: list[float] = []
    latencies: list[float] = []

    async def request() -> None:
        # On schedule, also while responses are outstanding.
        for at in due:
            await asyncio.sleep(at - now())
            sent.append(now())
            await client.send(size)

    async def respond() -> None:
        server = await accepted
        for _ in due:
            await server.receive(size)
            await server.send(RESPONSE_BYTES)

    async def collect() -> None:
        for index in range(REQUESTS):
            await client.receive(RESPONSE_BYTES)
            latencies.append((now() - sent[index]) * 1000)

    await asyncio.gather(request(), respond(), collect())
    p95_ms = statistics.quantiles(latencies, n=20, method="inclusive")[-1]
    goodput_kbit = REQUESTS * size * 8 / 1000 / (now() - due[0])
    return Run(goodput_kbit, 0, statistics.median(latencies), p95_ms)


def retransmissions(snmp: str) -> int:
    """Return RetransSegs from the text of /proc/net/snmp."""
    names, values = (line.split() for line in snmp.splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("RetransSegs")])
