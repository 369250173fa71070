"""``Cluster.add_node`` and ``Cluster.remove_node`` in virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.cluster.client.node_drain import DELETE_TIMEOUT_S, Removal
from podwire.cluster.client.scaling import remove_nodes
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

NETWORKS = ("flannel", "calico", "weave", "gossip")


def run(scenario: Callable[[podwire.Cluster], Awaitable[None]], **settings: Any) -> None:
    async def main() -> None:
        async with podwire.Cluster(time="virtual", nodes=2, dns=False, **settings) as cluster:
            await scenario(cluster)

    podwire.run(main, time="virtual", seed=1)


async def start_pod(cluster: podwire.Cluster, name: str, node: str) -> list[str]:
    """Return the addresses of a new pod."""
    spec = {"nodeName": node, "containers": [{"name": "web", "image": "nginx"}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    await cluster.wait(f"pod/{name}")
    return [each["ip"] for each in (await cluster.get(f"pod/{name}"))["status"]["podIPs"]]


async def names_of(cluster: podwire.Cluster, kind: str) -> set[str]:
    listed = await cluster.exec(cluster.nodes[0], "kubectl", "get", kind, "-o", "name")
    assert listed.exit_code == 0
    return {each.partition("/")[2] for each in listed.stdout.split()}


async def check_cluster(cluster: podwire.Cluster, *nodes: str) -> None:
    """Check that all views have these nodes, and that the first one's pods reach the last's."""
    assert cluster.nodes == nodes
    assert tuple(each.name for each in (await cluster.topology()).of_kind("node")) == nodes
    await start_pod(cluster, "client", nodes[0])
    for address in await start_pod(cluster, "server", nodes[-1]):
        async with asyncio.timeout(30):
            while (await cluster.exec("client", "ping", "-c1", "-W1", address)).exit_code:
                await asyncio.sleep(1)
    assert await names_of(cluster, "nodes") == {*nodes}
    assert nodes[-1] in str(await cluster.trace("client", "server"))
    assert await cluster.diagnose() == []


VARIANTS = ({"ip_family": "dual"}, {"racks": 2}, {"system_pods": True}, {"clients": 1})


@pytest.mark.parametrize(
    ("network", "settings"),
    [
        pytest.param(
            network,
            settings,
            id=f"{network}-{min(settings)}",
            marks=() if row == column else pytest.mark.thorough,
        )
        for row, network in enumerate(NETWORKS)
        for column, settings in enumerate(VARIANTS)
        if (network, min(settings)) != ("weave", "ip_family")  # Weave has no IPv6
    ],
)
def test_nodes_join_leave_and_return(network: str, settings: dict[str, Any]) -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        assert await cluster.add_node() == "node-2"
        await start_pod(cluster, "evicted", "node-1")
        await cluster.remove_node("node-1")
        assert await names_of(cluster, "pods") == set()
        await cluster.add_node("node-1")
        await cluster.remove_node("node-0")
        await check_cluster(cluster, "node-2", "node-1")

    run(scenario, network=network, **settings)


def test_faults_limit_changes_as_for_the_command() -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        await start_pod(cluster, "stuck", "node-1")
        async with cluster.crash("etcd"):
            await cluster.add_node("late")
            with pytest.raises(PodwireError, match="etcd"):
                await cluster.remove_node("node-1")
        async with cluster.cut("node-1"):
            remedies = r"end the fault first, or use force=True .*; no node was removed"
            with pytest.raises(PodwireError, match=remedies):
                await cluster.remove_node("node-1")
        async with cluster.hang("node-1"):
            await cluster.remove_node("node-1", force=True)
            assert (await cluster.topology()).faults == ()
        async with cluster.crash("late"):
            pass
        await cluster.wait("pod/stuck", "delete", timeout=120)
        await check_cluster(cluster, "node-0", "late")

    run(scenario)


def test_all_listed_nodes_are_cordoned_first_and_a_failure_names_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        async def drain(self: Removal, name: str) -> list[str]:
            assert (await cluster.get("node/node-2"))["spec"].get("unschedulable")
            raise PodwireError("cannot drain")

        await cluster.add_node()
        operator, warnings = cluster._machines.operator(), list[str]()
        monkeypatch.setattr(Removal, "drain", drain)
        monkeypatch.setattr(operator, "warn", warnings.append)
        with pytest.raises(PodwireError, match="cannot drain"):
            await remove_nodes(operator, await operator.status(), ["node-1", "node-2"], force=False)
        (warning,) = warnings
        assert "uncordon node-2'" in warning

    run(scenario)


def test_invalid_changes_are_rejected() -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        for options in (
            {"name": "node-0"},
            {"name": 1},
            {"ip": "x"},
            {"rack": "a"},
            {"machine": "b"},
        ):
            with pytest.raises(UsageError):
                await cluster.add_node(**options)
        await cluster.remove_node("node-0")
        for name, message in {"node-0": "unknown node", "node-1": "at least one node"}.items():
            with pytest.raises(UsageError, match=message):
                await cluster.remove_node(name)
        assert cluster.nodes == ("node-1",)

    run(scenario)


def test_served_code_and_open_blocks_outlive_their_nodes() -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nhello")
        writer.close()

    async def scenario(cluster: podwire.Cluster) -> None:
        async with cluster.serve(
            greet, name="app", port=80, replicas=2, kind="Deployment", grace_period=1
        ):
            new = await cluster.add_node()
            async with cluster.mtu("node-0", 1400, may_miss=True), cluster.drain("node-0"):
                await cluster.remove_node("node-0")
            await cluster.remove_node("node-1")
            await cluster.wait("service/app", "served")
            address = (await cluster.get("service/app"))["spec"]["clusterIP"]
            assert (await cluster.exec(new, "curl", "-s", address)).stdout == "hello"

    run(scenario)


def test_chaos_does_not_wait_for_the_sessions_of_a_removed_node() -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        async with cluster.chaos(targets="node-1", faults="hang", seed=1):
            async for _ in (events := cluster.events()):
                if (await cluster.topology()).faults:
                    break
            await events.aclose()
            await cluster.remove_node("node-1", force=True)
        assert await names_of(cluster, "nodes") == {"node-0"}

    run(scenario, network="calico", racks=2)


def test_a_gossip_node_that_joins_avoids_the_subnet_of_an_unreachable_one() -> None:
    async def subnets(cluster: podwire.Cluster, node: str) -> set[str]:
        return {*(await cluster.get(f"node/{node}"))["spec"]["podCIDRs"]}

    async def scenario(cluster: podwire.Cluster) -> None:
        await cluster.add_node("early")
        await cluster.add_node("late")
        await cluster.remove_node("node-0")
        await cluster.remove_node("early")
        async with cluster.cut("node-1"), cluster.cut("late"):
            await cluster.add_node("a")
            await cluster.add_node("b")
            await asyncio.sleep(1)
            assert "10.244.0.0/24" in await subnets(cluster, "a")
            found = [each for node in cluster.nodes for each in await subnets(cluster, node)]
            assert len({*found}) == len(found) == 8

    run(scenario, network="gossip", ip_family="dual")


def test_a_gossip_node_that_joins_yields_a_subnet_that_it_could_not_know() -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        before = await start_pod(cluster, "old", "node-1")
        # The newcomer remembers the subnet of node-1, and its name sorts first.
        await cluster.add_node("a")
        await cluster.exec("a", "sh", "-c", "echo 10.244.1.0/24 > /var/lib/gossip/subnet")
        async with cluster.cut("a", "node-0"), cluster.cut("a", "node-1"):
            async with cluster.poweroff("a"):
                pass
            assert (await start_pod(cluster, "new", "a"))[0].startswith("10.244.1.")
        await cluster.wait("pod/new", "jsonpath={.status.containerStatuses[0].restartCount}=1")
        await check_cluster(cluster, "node-0", "node-1", "a")
        assert await start_pod(cluster, "old", "node-1") == before

    run(scenario, network="gossip", ip_family="dual")


def test_a_node_at_the_address_of_a_server_causes_a_warning() -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        with pytest.warns(RuntimeWarning, match="is also the address of controlplane"):
            await cluster.add_node(ip="172.17.4.101")

    run(scenario)


@pytest.mark.parametrize("outage_s", [10, 200])
def test_a_removal_that_an_outage_interrupts_leaves_no_node_unnoticed(
    outage_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    finish = Removal.finish

    async def scenario(cluster: podwire.Cluster) -> None:
        async def finish_during_outage(removal: Removal, name: str) -> None:
            async with cluster.poweroff("etcd"):
                finishing = asyncio.create_task(finish(removal, name))
                await asyncio.sleep(outage_s)
            await finishing

        monkeypatch.setattr(Removal, "finish", finish_during_outage)
        if outage_s < DELETE_TIMEOUT_S:
            await cluster.remove_node("node-1")
            assert await names_of(cluster, "nodes") == {"node-0"}
        else:
            with pytest.raises(PodwireError, match="kubectl delete node node-1"):
                await cluster.remove_node("node-1")

    run(scenario)
