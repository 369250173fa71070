"""A fault without effect fails its block, and no other fault does."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import TYPE_CHECKING, Any

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator
    from pathlib import Path

    Test = Callable[[podwire.Cluster], Awaitable[None]]

pytestmark = pytest.mark.slow


def pod(name: str, node: str, app: str = "", namespace: str = "default") -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": app or name}},
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": "nginx"}]},
    }


SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "bank"},
    "spec": {
        "type": "NodePort",
        "selector": {"app": "bank"},
        "ports": [{"port": 80, "nodePort": 30080}],
    },
}
PODS = (pod("shop", "node-0"), pod("bank", "node-1"), pod("near", "node-1"))


def run(test: Test, **settings: Any) -> None:
    """Run a test with the pods ``shop`` on node-0, and ``bank`` and ``near`` on node-1.

    Its session in ``shop`` is a program of its own, so the cluster's traffic does not count.
    """

    async def main() -> None:
        async with podwire.Cluster(time="virtual", **{"nodes": 3, **settings}) as cluster:
            await cluster.apply([*PODS, SERVICE])
            for name in ("shop", "bank", "near"):
                await cluster.wait(f"pod/{name}")
            await cluster.until(lambda: cluster.trace("shop", "bank:80"))
            async with cluster.session(pod="shop"):
                await test(cluster)

    podwire.run(main, time="virtual", seed=1)


@contextlib.contextmanager
def missing(*parts: str) -> Generator[None]:
    """Expect the error about a fault without effect, with these parts."""
    with pytest.raises(AssertionError, match="may_miss=True") as raised:
        yield
    for part in parts:
        assert part in str(raised.value)


async def fetch(cluster: podwire.Cluster, source: str = "shop", host: str = "") -> bool:
    """Request the Service without a name, so that the place of cluster DNS does not matter."""
    host = host or (await cluster.get("service/bank"))["spec"]["clusterIP"]
    return (await cluster.exec(source, "curl", "-sm", "2", host)).exit_code == 0


async def other_pod(cluster: podwire.Cluster) -> None:
    async with cluster.cut("near", "bank"), cluster.session(pod="shop") as http:
        assert (await http.get("http://bank/")).status == 200


async def other_nodes(cluster: podwire.Cluster) -> None:
    async with cluster.cut("node-0", "node-2"):
        assert await fetch(cluster)


async def same_node(cluster: podwire.Cluster) -> None:
    async with cluster.cut("node-0", "node-1"):
        assert await fetch(cluster, "near")


async def other_port(cluster: podwire.Cluster) -> None:
    async with cluster.impair("shop", "bank", loss=100, port=8080):
        assert await fetch(cluster)


async def other_direction(cluster: podwire.Cluster) -> None:
    async def send() -> None:
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            asyncio.DatagramProtocol, remote_addr=(address, 8125)
        )
        transport.sendto(b"orders:1|c")
        await asyncio.sleep(1)

    async def collect() -> None:
        loop = asyncio.get_running_loop()
        await loop.create_datagram_endpoint(asyncio.DatagramProtocol, ("0.0.0.0", 8125))
        await asyncio.Event().wait()

    async with cluster.serve(collect, name="metrics"):
        address = (await cluster.get("pod/metrics"))["status"]["podIP"]
        async with cluster.cut("metrics", "shop", one_way=True):
            await cluster.call(send, pod="shop")


async def other_namespace(cluster: podwire.Cluster) -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "staging"}}
    await cluster.apply([namespace, pod("bank", "node-1", namespace="staging")])
    await cluster.wait("pod/bank", namespace="staging")
    async with cluster.cut("bank", namespace="staging"):
        assert await fetch(cluster)


async def new_pod_of_call(cluster: podwire.Cluster) -> None:
    async def connect() -> None:
        _, writer = await asyncio.open_connection("bank", 80)
        writer.close()

    async with cluster.cut("shop", "bank"):
        await cluster.call(connect)


async def shell_of_node(cluster: podwire.Cluster) -> None:
    async with cluster.cut("shop", "bank"):
        assert await fetch(cluster, "node-0")


async def node_port(cluster: podwire.Cluster) -> None:
    async with cluster.cut("node-0", "node-1"):
        assert await fetch(cluster, host=f"{cluster.node('node-2').address}:30080")


async def idle_node(cluster: podwire.Cluster) -> None:
    async with cluster.impair("node-2", delay="1s"):
        await asyncio.sleep(60)
        assert await fetch(cluster)


async def scheduled(cluster: podwire.Cluster) -> None:
    async with cluster.schedule([{"cut": ["near", "bank"], "for": "10s"}]):
        await asyncio.sleep(1)
        assert await fetch(cluster)


async def scheduled_too_late(cluster: podwire.Cluster) -> None:
    async with cluster.schedule([{"at": "5s", "for": "2s", "cut": ["shop", "bank"]}]):
        assert await fetch(cluster)
        await asyncio.sleep(8)


async def scheduled_too_early(cluster: podwire.Cluster) -> None:
    async with cluster.schedule([{"for": "2s", "cut": ["shop", "bank"]}]):
        await asyncio.sleep(8)
        assert await fetch(cluster)


async def never_began(cluster: podwire.Cluster) -> None:
    async with cluster.schedule([{"at": "5s", "cut": ["shop", "bank"]}]):
        assert await fetch(cluster)


async def pod_calls_api(cluster: podwire.Cluster) -> None:
    address = (await cluster.get("service/kubernetes"))["spec"]["clusterIP"]
    async with cluster.cut("node-1", "node-2"):
        await cluster.exec("shop", "curl", "-skm", "2", f"https://{address}/version")


async def one_of_two(cluster: podwire.Cluster) -> None:
    async with cluster.cut("shop", "near"), cluster.cut("shop", "bank"):
        assert not await fetch(cluster)


SHOP_TO_BANK = "pod default/shop on node-0 → pod default/bank on node-1 (TCP port 80, addressed as"
MISPLACED = {
    other_pod: ("'default/near ↔ default/bank is cut'", SHOP_TO_BANK, "Name the pods or nodes"),
    other_nodes: ("'node-0 ↔ node-2 is cut'", SHOP_TO_BANK),
    same_node: ("pod default/near on node-1 → pod default/bank on node-1", "stays on node-1"),
    other_port: (SHOP_TO_BANK, "only to port 8080"),
    other_direction: ("UDP port 8125", "swap its sides"),
    other_namespace: (SHOP_TO_BANK, "pass namespace='default'"),
    new_pod_of_call: ("pod default/call-0 on", "pass pod="),
    shell_of_node: ("node-0 itself → pod default/bank",),
    node_port: ("shop on node-0 → node-2 (TCP port 30080)", "node-2 itself → pod default/bank"),
    idle_node: ("node-2 ↔ all others delays", SHOP_TO_BANK),
    scheduled: ("'default/near ↔ default/bank is cut'", SHOP_TO_BANK),
    scheduled_too_late: ("at 5 s, the fault", "sent no requests"),
    scheduled_too_early: ("at 0 s, the fault", "sent no requests"),
    never_began: ("at 5 s, the fault 'cut shop bank' never began",),
    pod_calls_api: ("pod default/shop on node-0 → controlplane",),
    one_of_two: ("'default/shop ↔ default/near is cut'", SHOP_TO_BANK),
}


def test_a_misplaced_link_fault_fails() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        for misplaced, parts in MISPLACED.items():
            with missing(*parts):
                await misplaced(cluster)
            await cluster.until(lambda: fetch(cluster))

    run(test)


@pytest.mark.parametrize("network", ["calico", "gossip", "weave"])
def test_every_network_notices_a_miss(network: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        with missing("'node-0 ↔ node-2 is cut'"):
            await other_nodes(cluster)

    run(test, network=network)


def test_an_idle_connection_is_no_effect_until_it_breaks() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        network = cluster.network("near")
        address = (await cluster.get("pod/bank"))["status"]["podIP"]
        _, writer = await network.open_connection(address, 80)
        with missing("only the packets of idle connections", SHOP_TO_BANK):
            async with cluster.cut("near", "bank") as fault:
                writer.close()
                await asyncio.sleep(10)
                assert await fetch(cluster)
        assert fault.packets > 0

        async def wait_for_data() -> None:
            reader, writer = await asyncio.open_connection(address, 80)
            sock = writer.get_extra_info("socket")
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
                sock.setsockopt(socket.IPPROTO_TCP, option, 2)
            await reader.read()

        waiting = asyncio.create_task(cluster.call(wait_for_data, pod="shop"))
        await asyncio.sleep(1)
        async with cluster.cut("shop", "bank"):
            with pytest.raises(TimeoutError):
                await waiting

    run(test)


@pytest.mark.parametrize("sides", [("shop", "bank"), ("node-0", "node-1")])
def test_settings_that_leave_the_packets_alone_fail(sides: tuple[str, str]) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        for name in ("loss", "duplicate", "corrupt"):
            with missing("percentages", SHOP_TO_BANK):
                async with cluster.impair(*sides, **{name: 0.5}):
                    await fetch(cluster)
        with missing("the longest had only", SHOP_TO_BANK):
            async with cluster.impair(*sides, mtu=1400):
                assert await fetch(cluster)
        with missing("sent no requests", "await them"):
            async with cluster.cut(*sides):
                await asyncio.sleep(1)
        hits: list[dict[str, Any]] = [
            *({name: 2} for name in ("loss", "duplicate", "corrupt")),
            *({"delay": 0.01}, {"jitter": 0.01}, {"rate": "1mbit"}, {"mtu": 200}),
            {"delay": 0.01, "reorder": 25},
        ]
        for settings in hits:
            async with cluster.impair(*sides, **settings) as fault:
                await fetch(cluster)
            assert fault.packets > 0
        with pytest.raises(podwire.UsageError, match="reorder has no effect without delay"):
            cluster.impair(*sides, loss=50, reorder=25)

    run(test)


def test_faults_that_may_miss_and_failing_blocks(tmp_path: Path) -> None:
    replay = tmp_path / "replay.yaml"
    replay.write_text("faults:\n- {cut: [near, bank], for: 10s}\n")
    entries = [{"cut": ["near", "bank"], "for": "1s"}, {"reset": "near"}]

    async def test(cluster: podwire.Cluster) -> None:
        for block in (
            cluster.cut("near", "bank", may_miss=True),
            cluster.hang("near", may_miss=True),
            cluster.schedule(entries, may_miss=True),
            cluster.schedule(replay),
            cluster.cut("node-0", "controlplane"),
            cluster.hang("node-2/kubelet"),
            cluster.crash("kube-proxy"),
            cluster.slow("etcd"),
        ):
            async with block:
                await asyncio.sleep(2)
                assert (await cluster.exec("shop", "true")).exit_code == 0
        for block in (cluster.cut("near", "bank"), cluster.hang("near"), cluster.schedule(entries)):
            with pytest.raises(TimeoutError):
                async with block:
                    await asyncio.wait_for(asyncio.Event().wait(), 2)

    run(test)


def test_a_trace_is_traffic() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("shop", "bank"):
            assert not (await cluster.trace("shop", "bank:80")).delivered
        async with cluster.cut("node-0", "node-1") as fault:
            await cluster.trace_matrix()
        assert fault.packets > 0

    run(test)


@pytest.mark.parametrize(
    "command", ["curl -sI http://bank", "curl -sI http://bank & wait", "ping -c 1 {address}"]
)
def test_exec_probes_are_not_the_tests_traffic(command: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        address = (await cluster.get("pod/bank"))["status"]["podIP"]
        probed = pod("probed", "node-0")
        probed["spec"]["containers"][0]["readinessProbe"] = {
            "exec": {"command": ["sh", "-c", command.format(address=address)]},
            "periodSeconds": 1,
        }
        await cluster.apply([probed])
        await cluster.wait("pod/probed")
        with missing("sent no requests"):
            async with cluster.impair("node-0", "node-1", delay="1ms") as delay:
                await asyncio.sleep(10)
        assert delay.packets == 0
        async with cluster.cut("probed", "bank") as fault:
            await asyncio.sleep(10)
            assert fault.packets == 0 < fault.cluster_packets
            assert not await fetch(cluster, "probed")
            assert fault.packets > 0

    run(test)


def test_a_timely_schedule_passes() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.schedule([{"at": "5s", "for": "5s", "cut": ["shop", "bank"]}]):
            assert await fetch(cluster)
            await asyncio.sleep(6)
            assert not await fetch(cluster)

    run(test)


def test_a_fault_behind_another_one_passes() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-0", "node-1"), cluster.cut("shop", "bank") as behind:
            assert not await fetch(cluster)
        assert behind.packets == 0
        for host in ("", "bank"):
            async with cluster.cut("shop"), cluster.cut("shop", "bank") as behind:
                assert not await fetch(cluster, host=host)
            assert behind.packets == 0

    run(test)


@pytest.mark.parametrize("network", ["gossip", "weave"])
def test_a_detour_passes(network: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-0", "node-1") as direct:
            await asyncio.sleep(100)
            async with cluster.cut("node-0", "node-2") as first_detour:
                await asyncio.sleep(100)
                assert await fetch(cluster)
        assert (direct.packets, first_detour.packets) == (0, 0)

    run(test, network=network, nodes=4)


def test_a_detour_around_a_router_passes() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("spine-0") as fault:
            await asyncio.sleep(300)
            assert await fetch(cluster)
        assert fault.packets == 0

    run(test, network="calico", racks=2)


@pytest.mark.parametrize("side", ["node-2", "spare"])
def test_a_failover_passes(side: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        spare = pod("spare", "node-2", app="bank")
        spare["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}}
        await cluster.apply([spare])
        await cluster.wait("pod/spare")
        async with cluster.cut(side) as fault:
            await asyncio.sleep(70)
            assert await fetch(cluster)
        assert fault.packets == 0

    run(test)


def test_drawn_faults_pass() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.chaos(targets=["near"], faults=["cut"]) as chaos:
            for _ in range(60):
                await fetch(cluster)
                await asyncio.sleep(1)
        assert chaos.schedule

    run(test)
