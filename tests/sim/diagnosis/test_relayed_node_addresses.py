"""Trace, diagnosis and ``routes()`` agree with the packets that gossip relays to a far node."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from typing import TYPE_CHECKING, Any

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

pytestmark = pytest.mark.slow

FAR = "172.17.4.204"
RING = {"network": "gossip", "topology": "ring"}
SETTING = "'network.rerouteNodeTraffic: false'"
NODE_PORT = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web"},
    "spec": {
        "type": "NodePort",
        "selector": {"app": "web"},
        "ports": [{"port": 80, "nodePort": 30080}],
    },
}


def pod(name: str, node: str, *, host_port: int = 0, host_network: bool = False) -> dict[str, Any]:
    ports = [{"containerPort": 80, "hostPort": host_port}] if host_port else []
    container = {"name": "web", "image": "nginx", "ports": ports}
    spec = {"nodeName": node, "hostNetwork": host_network, "containers": [container]}
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@contextlib.asynccontextmanager
async def cluster_of(
    file: dict[str, Any], nodes: int, **options: Any
) -> AsyncIterator[podwire.Cluster]:
    """Start a cluster with two clients on node-0, and servers on node-3."""
    async with podwire.Cluster(file, nodes=nodes, dns=False, time="virtual", **options) as cluster:
        await cluster.apply(NODE_PORT)
        for each in (
            pod("client", "node-0"),
            pod("host-client", "node-0", host_network=True),
            pod("web", "node-3", host_port=8080),
            pod("exporter", "node-3", host_network=True),
        ):
            await cluster.apply(each)
            await cluster.wait(f"pod/{each['metadata']['name']}")
        yield cluster


async def traced(cluster: podwire.Cluster, source: str = "client", to: str = f"{FAR}:80") -> Any:
    """Return a trace, whose verdict a real request has confirmed."""
    request = await cluster.exec(source, "wget", "-qO-", "-T", "2", f"http://{to}")
    trace = await cluster.trace(source, to)
    assert trace.delivered == (request.exit_code == 0), trace
    return trace


async def until_detour(cluster: podwire.Cluster) -> None:
    node = cluster.node("node-0")
    await cluster.until(lambda: node.sessions("node-3"), lambda sessions: sessions[0].via)
    node = cluster.node("node-3")
    await cluster.until(lambda: node.sessions("node-0"), lambda sessions: sessions[0].via)


@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
def test_a_healthy_ring_shows_the_relays_and_has_no_finding(family: str) -> None:
    async def main() -> None:
        async with cluster_of(RING, 6, ip_family=family) as cluster:
            address = (await cluster.get("pod/exporter"))["status"]["podIP"]
            host = address if family == "ipv4" else f"[{address}]"
            for source in ("client", "host-client"):
                for port in (80, 8080, 30080):
                    text = str(await traced(cluster, source, f"{host}:{port}"))
                    assert f"forwards it to node-2: {address} via" in text
                    assert "(node-3 → node-2 → node-1 → node-0)" in text
            assert await cluster.diagnose(notes=True) == []

            near = cluster.node("node-0")
            (route,) = await near.routes(address)
            assert (route.via, route.table, route.protocol) == ("node-1", "7946", "gossip")
            assert {each.table for each in await near.routes()} == {"main"}
            (to_neighbor,) = await near.routes("172.17.4.202" if family == "ipv4" else "::1:1")
            assert to_neighbor.table == "main"

    podwire.run(main, time="virtual", seed=1)


def test_a_changed_route_or_rule_is_named_and_its_remedy_works() -> None:
    changes = (
        ("node-0", f"ip route del {FAR} table 7946", f"lacks the route to {FAR}/32 in table 7946"),
        ("node-3", "ip route flush table 7946", "in table 7946, so packets addressed to node-0"),
        ("node-0", "ip rule del pref 32003", "lacks the ip rule '32003: "),
        ("node-0", f"ip route replace {FAR} dev eth0 table 7946", f"routes {FAR}/32 wrongly"),
        ("node-0", f"ip route add {FAR} dev eth0", "has the stray route"),
    )

    async def main() -> None:
        async with cluster_of(RING, 6) as cluster:
            for node, command, problem in changes:
                await cluster.exec(node, *command.split(), check=True)
                trace = await traced(cluster)
                assert not trace.delivered
                assert problem in trace.cause
                assert (await traced(cluster, to="10.244.3.1:80")).delivered
                if "table" in command or "rule" in command:
                    (finding,) = await cluster.diagnose(notes=True)
                    assert problem in finding.cause
                repair = trace.remedy.partition(f"podwire exec {node} -- ")[2]
                await cluster.exec(node, *shlex.split(repair), check=True)
                await cluster.until(cluster.diagnose, lambda findings: not findings)
                assert (await traced(cluster)).delivered

    podwire.run(main, time="virtual", seed=1)


def test_the_failure_of_the_far_node_is_the_cause_and_not_the_missing_link() -> None:
    async def main() -> None:
        async with cluster_of(RING, 6) as cluster, cluster.crash("node-3"):
            node = cluster.node("node-0")
            await cluster.until(lambda: node.routes(f"{FAR}/32"), lambda routes: not routes)
            assert (await traced(cluster)).cause.startswith("node-3 ")

    podwire.run(main, time="virtual", seed=1)


def test_a_trace_across_a_cut_mentions_the_setting_that_prevents_the_detour() -> None:
    file = {"network": {"type": "gossip", "rerouteNodeTraffic": False}}

    async def main() -> None:
        async with cluster_of(file, 4) as cluster, cluster.cut("node-0", "node-3"):
            await until_detour(cluster)
            cause = (await traced(cluster)).cause
            assert cause.startswith("The link node-0 ↔ node-3 is cut")
            assert SETTING in cause
            (route,) = await cluster.node("node-0").routes(FAR)
            assert route.table == "main"

    podwire.run(main, time="virtual", seed=1)


def test_a_deleted_rule_is_the_cause_and_not_the_cut() -> None:
    async def main() -> None:
        async with cluster_of({"network": "gossip"}, 4) as cluster, cluster.cut("node-0", "node-3"):
            await until_detour(cluster)
            assert "forwards it to node-3" in str(await traced(cluster))
            await cluster.exec("node-0", "ip", "rule", "del", "pref", "32003", check=True)
            assert "lacks the ip rule" in (await traced(cluster)).cause

    podwire.run(main, time="virtual", seed=1)


def test_the_speakers_of_a_ring_do_not_declare_each_other_dead() -> None:
    service = NODE_PORT | {"spec": NODE_PORT["spec"] | {"type": "LoadBalancer"}}

    async def main() -> None:
        async with cluster_of(RING, 6) as cluster:
            await cluster.apply(service)
            await asyncio.sleep(120)
            for node in cluster.nodes:
                log = (await cluster.exec(node, "journalctl", "-u", "speaker")).stdout
                assert (log.count("NodeJoin"), log.count("NodeLeave")) == (5, 0), log

    podwire.run(main, time="virtual", seed=1)
