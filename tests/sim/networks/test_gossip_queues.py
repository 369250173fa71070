"""A flow that fills the queue of a narrow link gets the wider path, and keeps it."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.detours import start_ends

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Cluster

pytestmark = pytest.mark.slow

PORT = 9
READING_PAUSE_S = 0.5
DEADLINE_S = 300


def with_metric(metric: str, latency: str = "30ms") -> pytest.MarkDecorator:
    file = {
        "network": {"type": "gossip", "metric": metric},
        "topology": {"shape": "mesh", "latency": latency},
    }
    return pytest.mark.podwire(time="virtual", nodes=3, file=file, dns=False)


async def next_hops(cluster: Cluster, address: str, seconds: float) -> list[str]:
    """Return the successive next hops from node-0 to an address during some time."""
    hops: list[str] = []
    for _ in range(round(seconds / READING_PAUSE_S)):
        for route in await cluster.node("node-0").routes(address):
            if hops[-1:] != [route.via]:
                hops.append(route.via)
        await asyncio.sleep(READING_PAUSE_S)
    return hops


async def transfer_kbit(cluster: Cluster, address: str, size: int) -> float:
    """Send a number of bytes over TCP, and return the goodput."""
    loop = asyncio.get_running_loop()
    arrived_at = loop.create_future()

    async def receive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            await reader.readexactly(size)
            arrived_at.set_result(loop.time())

    with contextlib.closing(await cluster.network("web").start_server(receive, address, PORT)):
        _, writer = await cluster.network("client").open_connection(address, PORT)
        with contextlib.closing(writer):
            began = loop.time()
            writer.write(bytes(size))
            return 8 * size / 1000 / (await asyncio.wait_for(arrived_at, DEADLINE_S) - began)


@contextlib.asynccontextmanager
async def datagrams(cluster: Cluster, address: str, each_s: int) -> AsyncIterator[None]:
    async def send() -> None:
        while True:
            sender.sendto(bytes(1200), (address, PORT))
            await asyncio.sleep(1 / each_s)

    protocol = asyncio.DatagramProtocol
    sink, _ = await cluster.network("web").create_datagram_endpoint(protocol, (address, PORT))
    sender, _ = await cluster.network("client").create_datagram_endpoint(protocol, ("0.0.0.0", 0))
    with contextlib.closing(sink), contextlib.closing(sender):
        sending = asyncio.create_task(send())
        try:
            yield
        finally:
            sending.cancel()


@pytest.mark.parametrize(
    ("direct", "detour"),
    [
        pytest.param(100, 600, marks=with_metric("latency", "20ms"), id="wide detour"),
        pytest.param(100, 600, marks=with_metric("latency", "0ms"), id="no delay"),
        pytest.param(600, 100, marks=with_metric("latency", "20ms"), id="wide link"),
    ],
)
async def test_a_transfer_takes_the_wider_path(
    podwire_cluster: Cluster, direct: int, detour: int
) -> None:
    cluster = podwire_cluster
    address = await start_ends(cluster, "node-2")
    async with (
        cluster.impair("node-0", "node-2", rate=f"{direct}kbit"),
        cluster.impair("node-0", "node-1", rate=f"{detour}kbit"),
    ):
        await next_hops(cluster, address, 10)
        assert await transfer_kbit(cluster, address, 2_000_000) > 0.75 * 600


@pytest.mark.parametrize("rate_kbit", [64, 128])
@pytest.mark.podwire(time="virtual", nodes=2, network="gossip", dns=False)
async def test_a_queue_of_half_a_minute_is_no_failure(
    podwire_cluster: Cluster, rate_kbit: int
) -> None:
    cluster = podwire_cluster
    address = await start_ends(cluster, "node-1")
    async with cluster.impair("node-0", "node-1", rate=f"{rate_kbit}kbit"):
        size = 60 * rate_kbit * 1000 // 8
        assert await transfer_kbit(cluster, address, size) > 0.8 * rate_kbit


@with_metric("latency")
async def test_a_flow_stays_on_its_detour_until_it_ends(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await start_ends(cluster, "node-2")
    async with cluster.impair("node-0", "node-2", rate="128kbit"):
        direct = (await next_hops(cluster, address, 5))[-1]
        async with datagrams(cluster, address, 20):
            await next_hops(cluster, address, 10)
            [detour] = await next_hops(cluster, address, 20)
        assert await next_hops(cluster, address, 30) == [detour, direct]
