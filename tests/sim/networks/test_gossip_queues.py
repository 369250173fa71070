"""A flow that fills the queue of a narrow link does not keep changing its own route."""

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


def with_metric(metric: str, latency: str = "30ms") -> pytest.MarkDecorator:
    file = {
        "network": {"type": "gossip", "metric": metric},
        "topology": {"shape": "mesh", "latency": latency},
    }
    return pytest.mark.podwire(time="virtual", nodes=3, file=file, dns=False)


async def server_address(cluster: Cluster) -> str:
    await start_ends(cluster, "node-2")
    return (await cluster.wait("pod/web"))["status"]["podIP"]


async def next_hops(cluster: Cluster, address: str, seconds: float) -> list[str]:
    """Return the successive next hops from node-0 to an address during some time."""
    hops: list[str] = []
    for _ in range(round(seconds / READING_PAUSE_S)):
        for route in await cluster.node("node-0").routes(address):
            if hops[-1:] != [route.via]:
                hops.append(route.via)
        await asyncio.sleep(READING_PAUSE_S)
    return hops


@contextlib.asynccontextmanager
async def transfer(cluster: Cluster, address: str) -> AsyncIterator[None]:
    async def discard(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while await reader.read(65536):
                pass

    with contextlib.closing(await cluster.network("web").start_server(discard, address, PORT)):
        _, writer = await cluster.network("client").open_connection(address, PORT)
        writer.write(bytes(3_000_000))
        try:
            yield
        finally:
            writer.transport.abort()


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


@with_metric("latency")
async def test_a_transfer_keeps_its_route(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await server_address(cluster)
    async with cluster.impair("node-0", "node-1,node-2", rate="500kbit"):
        direct = (await next_hops(cluster, address, 5))[-1]
        async with transfer(cluster, address):
            await next_hops(cluster, address, 10)
            assert await next_hops(cluster, address, 20) == [direct]


@with_metric("latency", latency="0ms")
async def test_a_transfer_does_not_settle_on_a_much_longer_queue(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await server_address(cluster)
    async with (
        cluster.impair("node-0", "node-2", rate="100kbit"),
        cluster.impair("node-0", "node-1", rate="600kbit", delay="10ms"),
    ):
        await next_hops(cluster, address, 5)
        async with transfer(cluster, address):
            await next_hops(cluster, address, 10)
            assert await next_hops(cluster, address, 15) == ["node-1"]


@with_metric("latency")
async def test_a_flow_stays_on_its_detour_until_it_ends(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await server_address(cluster)
    async with cluster.impair("node-0", "node-2", rate="128kbit"):
        direct = (await next_hops(cluster, address, 5))[-1]
        async with datagrams(cluster, address, 20):
            await next_hops(cluster, address, 10)
            [detour] = await next_hops(cluster, address, 20)
        assert await next_hops(cluster, address, 20) == [detour, direct]


@with_metric("hops")
async def test_a_flow_does_not_return_to_a_queue_that_overflowed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await server_address(cluster)
    async with cluster.impair("node-0", "node-2", rate="64kbit"):
        direct = (await next_hops(cluster, address, 5))[-1]
        async with datagrams(cluster, address, 14):
            # The first, sudden delay looks like a cut for a moment.
            await next_hops(cluster, address, 5)
            hops = await next_hops(cluster, address, 75)
        assert hops[0] == direct
        assert len(hops) == 2
