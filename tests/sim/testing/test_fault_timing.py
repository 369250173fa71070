"""In virtual time, a fault begins and ends at its instant."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import Any

import pytest

import podwire
from podwire.testing import labels
from podwire.testing.search.core.reactor import SENDER, Guidance
from podwire.testing.search.plan import ChaosPlan

MICROSECOND = 1e-6
FAULTS: list[dict[str, Any]] = [
    {"cut": ["client", "sink"]},
    {"cut": ["client"]},
    {"cut": ["service/sink"]},
    {"impair": ["client", "sink"], "delay": "2s"},
    {"hang": "sink"},
    {"crash": "sink"},
    {"reset": ["client"]},
]
NODE_FAULTS: list[dict[str, Any]] = [
    {"cut": ["node-0", "node-1"]},
    {"hang": "node-0"},
    {"crash": "node-0"},
    {"poweroff": "node-0"},
]


@pytest.fixture
def labels_are_sites(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in a run of a search."""
    monkeypatch.setattr(labels, "TABLES", [{}])


class Sink:
    """Keeps the bytes that it receives."""

    def __init__(self) -> None:
        self.received = bytearray()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(100):
                self.received += data


@pytest.mark.parametrize("client_node", ["node-0", "node-1"])
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_a_scheduled_fault_stops_a_message_that_is_sent_at_the_same_time(
    podwire_cluster: podwire.Cluster, client_node: str
) -> None:
    cluster, sink, loop = podwire_cluster, Sink(), asyncio.get_running_loop()
    faults = FAULTS if client_node == "node-0" else NODE_FAULTS
    async with (
        cluster.serve(sink.serve, name="sink", port=80, node="node-0"),
        cluster.session(pod="client", node=client_node),
    ):
        for fault in faults:
            await cluster.wait("pod/sink")
            await asyncio.sleep(5)
            _, writer = await cluster.network("client").open_connection("sink", 80)
            sink.received.clear()
            lasts = {} if "reset" in fault else {"for": "1s"}
            async with cluster.schedule([{"at": "1s", **lasts, **fault}]):
                began_at = loop.time()
                await asyncio.sleep(0.999)
                writer.write(b"before ")
                await asyncio.sleep(began_at + 1 - loop.time())
                writer.write(b"after")
                await asyncio.sleep(0.5)
                assert sink.received == b"before ", fault
            writer.close()


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_cut_ends_at_its_time_and_a_block_takes_none(
    podwire_cluster: podwire.Cluster,
) -> None:
    cluster, loop, arrived = podwire_cluster, asyncio.get_running_loop(), []

    class Receiver(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, _: object) -> None:
            arrived.append(data.decode())

    async with cluster.session(pod="a"), cluster.session(pod="b"):
        address = (await cluster.get("pod/b"))["status"]["podIP"], 9
        await cluster.network("b").create_datagram_endpoint(Receiver, local_addr=address)
        sender, _ = await cluster.network("a").create_datagram_endpoint(
            asyncio.DatagramProtocol, remote_addr=address
        )
        sender.sendto(b"first")  # resolves the neighbor
        await asyncio.sleep(1)
        began_at = loop.time()
        async with cluster.cut("a", "b", may_miss=True):
            pass
        async with cluster.schedule([{"at": "1s", "for": "1s", "cut": ["a", "b"]}]):
            assert loop.time() == began_at
            for at_s in (1 - MICROSECOND, 1, 2 - MICROSECOND, 2):
                loop.call_at(began_at + at_s, sender.sendto, f"{at_s:.6f}".encode())
            await asyncio.sleep(3)
    assert arrived == ["first", "0.999999", "2.000000"]


@pytest.mark.usefixtures("labels_are_sites")
@pytest.mark.parametrize("jitter_us", [20, pytest.param(300, marks=pytest.mark.thorough)])
def test_a_fault_at_a_line_stops_its_request_and_replays_exactly(jitter_us: int) -> None:
    async def run(plan: ChaosPlan) -> tuple[bytes, float]:
        sink, loop = Sink(), asyncio.get_running_loop()
        async with (
            podwire.Cluster(nodes=1, time="virtual") as cluster,
            cluster.serve(sink.serve, name="sink", port=80),
            cluster.session(pod="client"),
        ):
            _, writer = await cluster.network("client").open_connection("sink", 80)
            loop.jitter.set(jitter_us, random.Random(0))
            cluster._chaos = plan
            async with cluster.chaos(targets=["sink"], faults=["cut"]):
                writer.write(b"first ")
                while not sink.received:
                    await asyncio.sleep(0)
                podwire.sometimes(True, "second request")
                writer.write(b"second")
                await asyncio.sleep(0.1)
                return bytes(sink.received), loop.time()

    guidance = Guidance(0, calm={}, rare={}, tried={}, focus=("second request", 0))
    guided = ChaosPlan(replay=(), lengths_s=[1], guidance=guidance, reached={})
    received, ended_at = podwire.run(lambda: run(guided), time="virtual")
    assert received == b"first "
    replay = ChaosPlan(replay=guided.injected, lengths_s=[1])
    assert podwire.run(lambda: run(replay), time="virtual") == (received, ended_at)


@pytest.mark.usefixtures("labels_are_sites")
@pytest.mark.podwire(time="virtual", nodes=1)
async def test_the_peer_of_a_site_is_the_pod_that_runs_right_after_it(
    podwire_cluster: podwire.Cluster,
) -> None:
    async def bank(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        podwire.sometimes(True, "serves")
        writer.close()

    async def shop() -> None:
        await asyncio.sleep(5)
        podwire.sometimes(True, "idles")
        await asyncio.sleep(0.011)
        for _ in range(3):
            podwire.sometimes(True, "asks")
            podwire.sometimes(True, "asks")
            reader, writer = await asyncio.open_connection("bank", 80)
            await reader.read()
            writer.close()
        await asyncio.Event().wait()

    cluster = podwire_cluster
    async with cluster.serve(bank, name="bank", port=80), cluster.serve(shop, name="shop"):
        cluster._chaos = plan = ChaosPlan(replay=(), reached={})
        async with cluster.chaos():
            await asyncio.sleep(6)
    seen = {label: (hits.times, hits.peer) for (label, _), hits in plan.reached.items()}
    assert seen == {"idles": (1, ""), "asks": (3, "bank"), "serves": (3, SENDER)}
