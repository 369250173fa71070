"""What gossip costs a connection: after a failure, after a false verdict, and otherwise."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import pytest

import podwire
from tests.support.cluster.detours import start_ends

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable
    from contextlib import AbstractAsyncContextManager

    from podwire import Cluster

    type Fault = Callable[[Cluster], AbstractAsyncContextManager[None]]

pytestmark = pytest.mark.slow

PORT = 9
# How long a stream runs before a fault.  The values differ in their phase to the daemons' timers.
LEADS_S = (2.0, 2.011, 2.023, 2.41)
# After this time, a link's failure is forgotten.
FORGOTTEN_S = 15


def now() -> float:
    return asyncio.get_running_loop().time()


def shaped(shape: str, nodes: int, **options: str) -> pytest.MarkDecorator:
    file = {"network": {"type": "gossip"}, "topology": {"shape": shape}}
    return pytest.mark.podwire(time="virtual", nodes=nodes, file=file, dns=False, **options)


@contextlib.asynccontextmanager
async def connection(
    cluster: Cluster, address: str, size: int
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Connect to a server that responds to each request of a size with one byte."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
            while await reader.readexactly(size):
                writer.write(b"k")

    with contextlib.closing(await cluster.network("web").start_server(respond, address, PORT)):
        reader, writer = await cluster.network("client").open_connection(address, PORT)
        with contextlib.closing(writer):
            yield reader, writer


async def longest_wait_s(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, seconds: float
) -> float:
    """Send one request after another, with short pauses."""
    end, waits = now() + seconds, []
    while (began := now()) < end:
        writer.write(bytes(100))
        await reader.readexactly(1)
        waits.append(now() - began)
        await asyncio.sleep(0.02)
    return max(waits)


@pytest.mark.parametrize(
    ("fault", "limit_s"),
    [
        pytest.param(lambda c: c.cut("node-0", "node-2"), 0.25, marks=shaped("mesh", 4), id="mesh"),
        pytest.param(
            lambda c: c.cut("node-0", "node-2"),
            0.25,
            marks=shaped("mesh", 4, ip_family="ipv6"),
            id="IPv6",
        ),
        pytest.param(lambda c: c.cut("node-1", "node-2"), 0.45, marks=shaped("ring", 6), id="ring"),
        pytest.param(lambda c: c.crash("node-1"), 0.45, marks=shaped("ring", 6), id="relay"),
    ],
)
async def test_a_failure_costs_one_retransmission_in_a_mesh_and_two_on_a_ring(
    podwire_cluster: Cluster, fault: Fault, limit_s: float
) -> None:
    cluster = podwire_cluster
    async with connection(cluster, await start_ends(cluster, "node-2"), 100) as streams:
        for lead_s in LEADS_S:
            await asyncio.sleep(FORGOTTEN_S)
            stream = asyncio.create_task(longest_wait_s(*streams, lead_s + 1))
            await asyncio.sleep(lead_s)
            async with fault(cluster):
                assert 0.2 < await stream < limit_s


class Echo(asyncio.DatagramProtocol):
    def connection_made(self, transport: asyncio.DatagramTransport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.transport.sendto(data, addr)


class Replies(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.numbers: set[int] = set()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.numbers.add(int(data))


@pytest.mark.parametrize(
    ("fault", "has_detour"),
    [
        pytest.param(lambda c: c.hang("node-2"), True, marks=shaped("mesh", 4), id="mesh"),
        pytest.param(lambda c: c.hang("node-1"), True, marks=shaped("ring", 6), id="ring"),
        pytest.param(lambda c: c.hang("node-1"), False, marks=shaped("line", 3), id="line"),
        pytest.param(
            lambda c: c.impair("node-1", "node-2", delay="450ms"),
            False,
            marks=shaped("line", 3),
            id="both ends on a line",
        ),
    ],
)
async def test_a_false_verdict_loses_no_packet(
    podwire_cluster: Cluster, fault: Fault, has_detour: bool
) -> None:
    cluster = podwire_cluster
    address = await start_ends(cluster, "node-2")
    echo, _ = await cluster.network("web").create_datagram_endpoint(Echo, (address, PORT))
    sender, replies = await cluster.network("client").create_datagram_endpoint(
        Replies, ("0.0.0.0", 0)
    )
    sent, hops = 0, set()

    async def send(seconds: float) -> None:
        nonlocal sent
        end = now() + seconds
        while now() < end:
            sender.sendto(b"%d" % sent, (address, PORT))
            sent += 1
            await asyncio.sleep(0.005)
            if sent % 4 == 0:
                hops.update(route.via for route in await cluster.node("node-0").routes(address))

    with contextlib.closing(echo), contextlib.closing(sender):
        await asyncio.sleep(FORGOTTEN_S)
        for lead_s in LEADS_S[:2]:
            await send(lead_s)
            async with fault(cluster):
                await send(0.5)
            await send(1.5)
            await asyncio.sleep(FORGOTTEN_S)
    assert (replies.numbers, len(hops) > 1) == (set(range(sent)), has_detour)


async def high_latency_s(network: str, size: int, rate_kbit: int) -> float:
    """Return the 95th percentile of a minute's requests, which use 70 % of a link's rate."""
    interval_s = 8 * size / (0.7 * 1000 * rate_kbit)
    count = round(60 / interval_s)
    async with podwire.Cluster(nodes=3, network=network, time="virtual", dns=False) as cluster:
        address = await start_ends(cluster, "node-2")
        await asyncio.sleep(FORGOTTEN_S)
        async with (
            cluster.impair("node-0", "node-1,node-2", rate=f"{rate_kbit}kbit"),
            connection(cluster, address, size) as (reader, writer),
        ):
            loop = asyncio.get_running_loop()
            times = [now() + number * interval_s for number in range(count)]
            for at in times:
                loop.call_at(at, writer.write, bytes(size))
            waits = [await reader.readexactly(1) and now() - at for at in times]
    return sorted(waits)[int(0.95 * count)]


@pytest.mark.parametrize(("size", "rate_kbit"), [(1400, 128), (4000, 128), (1400, 64)])
def test_a_flow_that_fits_its_link_is_as_fast_as_with_flannel(size: int, rate_kbit: int) -> None:
    gossip_s, flannel_s = (
        podwire.run(lambda n=network: high_latency_s(n, size, rate_kbit), time="virtual", seed=1)
        for network in ("gossip", "flannel")
    )
    assert gossip_s < 1.2 * flannel_s
