"""``cut`` and ``impair`` count the user's packets exactly, and the cluster's own separately."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.cluster.faults.counts import fault_counts

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = pytest.mark.slow

ENCRYPTED_WEAVE = {"network": {"type": "weave", "password": "secret"}}
SETTINGS: dict[str, dict[str, Any]] = {
    "flannel": {"network": "flannel"},
    "flannel-ipv6": {"network": "flannel", "ip_family": "ipv6"},
    "calico": {"network": "calico"},
    "calico-ipv6": {"network": "calico", "ip_family": "ipv6"},
    "gossip": {"network": "gossip"},
    "gossip-ipv6": {"network": "gossip", "ip_family": "ipv6"},
    "weave": {"network": "weave"},
    "weave-encrypted": {"file": ENCRYPTED_WEAVE},
}


def pod(name: str, node: str, **spec: object) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": "pair"}},
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": "nginx"}], **spec},
    }


class Pair:
    """The pod ``a`` on node-0, which pings the pod ``b`` on node-1."""

    def __init__(self, cluster: podwire.Cluster, address: str) -> None:
        self.cluster, self.address = cluster, address

    async def send(self, count: int) -> None:
        """Send datagrams, which nothing acknowledges."""

        async def send() -> None:
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_datagram_endpoint(
                asyncio.DatagramProtocol, remote_addr=(self.address, 9)
            )
            with contextlib.closing(transport):
                for _ in range(count):
                    transport.sendto(b"x")
                await asyncio.sleep(0.5)

        await self.cluster.call(send, pod="a")

    async def ping(self, count: int, source: str = "a") -> None:
        await self.cluster.exec(source, "ping", "-c", str(count), "-W", "1", self.address)


def run(test: Callable[[Pair], Awaitable[None]], file: Any = None, **settings: Any) -> None:
    async def main() -> None:
        options = {"nodes": 3, **settings}
        async with podwire.Cluster(file, dns=False, time="virtual", **options) as cluster:
            await cluster.apply([pod("a", "node-0"), pod("b", "node-1")])
            await cluster.wait("pod/a")
            await cluster.wait("pod/b")
            pair = Pair(cluster, (await cluster.get("pod/b"))["status"]["podIP"])
            await pair.ping(2)
            await test(pair)

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.parametrize("settings", SETTINGS.values(), ids=SETTINGS)
def test_every_network_gives_the_same_counts(settings: dict[str, Any]) -> None:
    async def test(pair: Pair) -> None:
        cluster = pair.cluster
        async with cluster.impair("node-0", delay="1ms") as idle:
            await asyncio.sleep(30)
        assert idle.packets == 0 < idle.cluster_packets

        for sides in (("node-0", "node-1"), ("node-1",), ("a", "b"), ("b",), ("app=pair",)):
            async with cluster.impair(*sides, delay="1ms") as fault:
                await pair.ping(3)
                assert fault.packets == 6, sides
            await pair.ping(1)
            assert fault.packets == 6

        async with cluster.cut("node-0", "node-1") as cut, cluster.cut("node-2") as elsewhere:
            await pair.send(5)
        assert (cut.packets, elsewhere.packets) == (5, 0)

    run(test, **settings)


@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
@pytest.mark.parametrize("side", ["node-0", "node-1", "a", "b"])
def test_packets_count_after_neighbors_and_routes_are_gone(network: str, side: str) -> None:
    async def test(pair: Pair) -> None:
        async with pair.cluster.cut(side) as fault:
            await asyncio.sleep(200)
            await pair.ping(30)
            assert fault.packets == 30
            await asyncio.sleep(10)
            assert fault.packets == 30

    run(test, network=network)


@pytest.mark.parametrize("name", ["gossip", "weave", "weave-encrypted"])
def test_a_relayed_packet_counts_once(name: str) -> None:
    async def test(pair: Pair) -> None:
        async with pair.cluster.cut("node-0", "node-1") as cut:
            await asyncio.sleep(90)
            async with pair.cluster.impair("node-2", delay="1ms") as relay:
                await pair.ping(3)
                await asyncio.sleep(20)
        assert (cut.packets, relay.packets) == (0, 6)

    run(test, **SETTINGS[name])


@pytest.mark.parametrize("name", ["flannel", "calico", "gossip", "weave"])
def test_routers_count_too(name: str) -> None:
    async def test(pair: Pair) -> None:
        async with pair.cluster.impair("tor-0", delay="1ms") as fault:
            await pair.ping(3)
            await asyncio.sleep(20)
        assert fault.packets == 6

    run(test, racks=2, nodes=2, **SETTINGS[name])


def test_a_kubelets_probes_are_the_clusters_and_a_nodes_shell_is_the_users() -> None:
    async def test(pair: Pair) -> None:
        cluster, probed = pair.cluster, pod("probed", "node-1")
        probed["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}}
        await cluster.apply([probed, pod("host", "node-2", hostNetwork=True)])
        await cluster.wait("pod/probed")
        async with cluster.impair("probed", delay="1ms") as fault:
            await asyncio.sleep(30)
        assert fault.packets == 0
        assert fault.cluster_packets > 10

        address = (await cluster.get("pod/host"))["status"]["podIP"]
        for source, target in (("node-0", address), ("host", pair.address)):
            async with cluster.impair("node-2", delay="1ms") as fault:
                await cluster.exec(source, "curl", "-s", target, check=True)
            assert fault.packets >= 6

    run(test)


@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
def test_daemons_and_system_pods_send_none_of_the_users_packets(network: str) -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=2, network=network, time="virtual") as cluster:
            async with (
                cluster.impair("node-0", delay="1ms") as first,
                cluster.impair("node-1", delay="1ms") as second,
            ):
                await cluster.apply([pod("a", "node-0"), pod("b", "node-1")])
                await asyncio.sleep(30)
                async with cluster.crash("a"), cluster.cut("node-1") as cut:
                    await asyncio.sleep(100)
                await asyncio.sleep(60)
            assert (first.packets, second.packets, cut.packets) == (0, 0, 0)

    podwire.run(main, time="virtual", seed=1)


def test_a_batch_counts_by_its_segments() -> None:
    async def test(pair: Pair) -> None:
        async def upload() -> None:
            _, writer = await asyncio.open_connection(address, 7000)
            writer.write(bytes(145_000))
            writer.close()
            await asyncio.sleep(2)

        async def discard(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.read()
            writer.close()

        async def sink() -> None:
            await (await asyncio.start_server(discard, "0.0.0.0", 7000)).serve_forever()

        cluster = pair.cluster
        async with cluster.serve(sink, name="sink", port=7000, node="node-1"):
            address = (await cluster.get("pod/sink"))["status"]["podIP"]
            for sides in (("node-0", "node-1"), ("a", "sink")):
                async with cluster.impair(*sides, delay="1ms", one_way=True) as fault:
                    await cluster.call(upload, pod="a")
                assert 104 <= fault.packets <= 112

    run(test)


def test_counts_survive_other_faults_and_a_crash() -> None:
    async def test(pair: Pair) -> None:
        cluster = pair.cluster
        async with cluster.cut("node-0", "node-1") as outer:
            await pair.send(2)
            async with cluster.cut("node-0", "node-1") as equal, cluster.cut("node-2"):
                await pair.send(3)
            counts = await fault_counts(
                await cluster._machines.status(), cluster._machines.transport
            )
            assert [each.packets for each in counts.values()] == [5]
            await pair.send(4)
            async with cluster.crash("node-0"):
                pass
            await cluster.exec(
                "node-0", "ping", "-c", "1", "-W", "1", cluster.node("node-1").address
            )
        assert (outer.packets, equal.packets) == (10, 3)

    run(test)
