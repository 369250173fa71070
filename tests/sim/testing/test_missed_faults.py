"""A fault that the test's traffic goes past draws one warning, and no other fault does."""

from __future__ import annotations

import asyncio
import contextlib
import warnings
from typing import TYPE_CHECKING, Any

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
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


def warnings_of(test: Test, **settings: Any) -> list[str]:
    """Run a test with the pods ``shop`` on node-0, and ``bank`` and ``near`` on node-1."""

    async def main() -> None:
        async with podwire.Cluster(time="virtual", **{"nodes": 3, **settings}) as cluster:
            await cluster.apply([*PODS, SERVICE])
            for name in ("shop", "bank", "near"):
                await cluster.wait(f"pod/{name}")
            await cluster.until(lambda: cluster.trace("shop", "bank:80"))
            await test(cluster)

    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always", RuntimeWarning)
        podwire.run(main, time="virtual", seed=1)
    return [str(each.message) for each in shown]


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


async def masqueraded(cluster: podwire.Cluster) -> None:
    async with cluster.cut("shop", "bank"):
        assert await fetch(cluster, host=f"{cluster.node('node-1').address}:30080")


async def pod_calls_api(cluster: podwire.Cluster) -> None:
    address = (await cluster.get("service/kubernetes"))["spec"]["clusterIP"]
    async with cluster.cut("node-1", "node-2"):
        await cluster.exec("shop", "curl", "-skm", "2", f"https://{address}/version")


async def one_of_two(cluster: podwire.Cluster) -> None:
    async with cluster.cut("shop", "near"), cluster.cut("shop", "bank"):
        assert not await fetch(cluster)


async def failing_block(cluster: podwire.Cluster) -> None:
    with contextlib.suppress(AssertionError):
        async with cluster.cut("near", "bank"):
            assert not (await cluster.trace("shop", "bank:80")).delivered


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
    scheduled_too_late: ("cut of shop and bank at 5 s met no traffic",),
    scheduled_too_early: ("cut of shop and bank at 0 s met no traffic",),
    never_began: ("cut of shop and bank at 5 s never began",),
    masqueraded: ("A NodePort masquerades its client",),
    pod_calls_api: ("pod default/shop on node-0 → controlplane",),
    one_of_two: ("'default/shop ↔ default/near is cut'", SHOP_TO_BANK),
    failing_block: ("'default/near ↔ default/bank is cut'", SHOP_TO_BANK),
}


@pytest.mark.parametrize("test", MISPLACED)
def test_a_misplaced_fault_warns_once(test: Test) -> None:
    [text] = warnings_of(test)
    for part in MISPLACED[test]:
        assert part in text


@pytest.mark.parametrize("network", ["calico", "gossip", "weave"])
def test_every_network_notices_a_miss_and_a_test_of_routing_is_silent(network: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-1", "node-2"):
            await asyncio.sleep(100)
        await other_nodes(cluster)

    [text] = warnings_of(test, network=network)
    assert "'node-0 ↔ node-2 is cut'" in text


def test_faults_with_an_effect_or_without_traffic_are_silent(tmp_path: Path) -> None:
    replay = tmp_path / "replay.yaml"
    replay.write_text("faults:\n- {cut: [near, bank], for: 10s}\n")

    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("shop", "bank"):
            assert not (await cluster.trace("shop", "bank:80")).delivered
        async with cluster.session(pod="shop") as http:
            await (await http.get("http://bank/")).read()
            async with cluster.cut("node-2"):  # an idle connection closes meanwhile
                await cluster.diagnose()
                await asyncio.sleep(100)
        async with cluster.cut("node-0", "controlplane"):
            assert await fetch(cluster)
        async with cluster.cut("near", "bank", may_miss=True):
            assert await fetch(cluster)
        missing = [{"cut": ["near", "bank"]}]
        for block in (cluster.schedule(missing, may_miss=True), cluster.schedule(replay)):
            async with block:
                await asyncio.sleep(1)
                assert await fetch(cluster)

    assert warnings_of(test) == []


def test_the_warning_names_the_line_of_the_block() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        for block in (other_nodes, never_began):
            with pytest.warns(RuntimeWarning) as shown:
                await block(cluster)
            line = block.__code__.co_firstlineno + 1
            assert [(each.filename, each.lineno) for each in shown] == [(__file__, line)]

    assert warnings_of(test) == []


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
        async with cluster.cut("node-0", "node-2"):
            await asyncio.sleep(10)
        async with cluster.schedule([{"at": at, "cut": ["node-2"]} for at in ("2s", "1m")]):
            await asyncio.sleep(10)
        async with cluster.impair("node-0", "node-1", delay="1ms") as delay:
            await asyncio.sleep(10)
        assert delay.packets == 0
        async with cluster.cut("probed", "bank") as fault:
            await asyncio.sleep(10)
            assert fault.packets == 0 < fault.cluster_packets
            assert not await fetch(cluster, "probed")
            assert fault.packets > 0

    assert warnings_of(test) == []


def test_a_nodes_kubectl_and_a_timely_schedule_are_silent() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-0", "node-1"):
            assert (await cluster.exec("node-0", "kubectl", "get", "nodes")).exit_code == 0
        async with cluster.schedule([{"at": "5s", "for": "5s", "cut": ["shop", "bank"]}]):
            assert await fetch(cluster)
            await asyncio.sleep(6)
            assert not await fetch(cluster)
        async with cluster.schedule([{"at": "5s", "cut": ["shop", "bank"]}]):
            await asyncio.sleep(1)

    assert warnings_of(test) == []


def test_a_fault_behind_another_one_is_silent() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-0", "node-1"), cluster.cut("shop", "bank") as behind:
            assert not await fetch(cluster)
        assert behind.packets == 0
        for host in ("", "bank"):
            async with cluster.cut("shop"), cluster.cut("shop", "bank") as behind:
                assert not await fetch(cluster, host=host)
            assert behind.packets == 0

    assert warnings_of(test) == []


@pytest.mark.parametrize("network", ["gossip", "weave"])
def test_a_detour_is_silent(network: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("node-0", "node-1") as direct:
            await asyncio.sleep(100)
            async with cluster.cut("node-0", "node-2") as first_detour:
                await asyncio.sleep(100)
                assert await fetch(cluster)
        assert (direct.packets, first_detour.packets) == (0, 0)

    assert warnings_of(test, network=network, nodes=4) == []


def test_a_detour_around_a_router_is_silent() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.cut("spine-0") as fault:
            await asyncio.sleep(300)
            assert await fetch(cluster)
        assert fault.packets == 0

    assert warnings_of(test, network="calico", racks=2) == []


@pytest.mark.parametrize("side", ["node-2", "spare"])
def test_a_failover_is_silent(side: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        spare = pod("spare", "node-2", app="bank")
        spare["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": 80}}
        await cluster.apply([spare])
        await cluster.wait("pod/spare")
        async with cluster.cut(side) as fault:
            await asyncio.sleep(70)
            assert await fetch(cluster)
        assert fault.packets == 0

    assert warnings_of(test) == []


def test_drawn_faults_are_silent() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.chaos(targets=["near"], faults=["cut"]) as chaos:
            for _ in range(60):
                await fetch(cluster)
                await asyncio.sleep(1)
        assert chaos.schedule

    assert warnings_of(test) == []
