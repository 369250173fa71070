"""What ``diagnose`` and ``trace`` report about routers and links."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.emulator.kube.client.resource import NODES
from tests.support.builders import service
from tests.support.cluster.diagnosis import CONVERGENCE_S, set_scene, sh

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire import Cluster, Finding

pytestmark = pytest.mark.usefixtures("small_dns")

# Longer than the routers' hold time.
HOLD_S = 12
# Waiting in virtual time costs much less than diagnosing a cluster that is still converging.
POLL_S = 6
POOL = "198.51.100.0/24"
# The routers of ``test_static_routes``: r1 is node-0's gateway, and r2 is node-1's.
STATIC: dict[str, Any] = {
    "routers": [{"name": name, "bgp": False} for name in ("r1", "r2", "r3")],
    "links": [
        ["node-0", "r1"],
        ["node-1", "r2"],
        {"ends": ["r1", "r2"], "mtu": 1400},
        {"ends": ["r1", "r3"], "loss": 30},
        ["r3", "r2"],
    ],
}


def run(directory: Path, check: Callable[[Cluster], Awaitable[None]], **fields: object) -> None:
    file = directory / "cluster.yaml"
    head = {"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster", "nodes": 2}
    file.write_text(json.dumps({**head, **fields}))

    async def main() -> None:
        async with podwire.Cluster(file, time="virtual") as cluster:
            await check(cluster)

    podwire.run(main, time="virtual")


async def server(cluster: Cluster) -> str:
    return f"{(await cluster.get('pod/w1'))['status']['podIP']}:80"


async def only(cluster: Cluster, kind: str, *facts: str, traced: bool = False) -> Finding:
    """Check that there is one finding, and with ``traced`` that the trace names it, too."""
    findings = await cluster.diagnose()
    assert [each.kind for each in findings] == [kind], findings
    assert [fact for fact in facts if fact not in findings[0].cause] == [], findings
    if traced:
        assert (await cluster.trace("client", await server(cluster))).cause == findings[0].cause
    return findings[0]


async def repair(cluster: Cluster, finding: Finding) -> None:
    for command in finding.remedy.partition(": ")[2].split(" && "):
        machine, _, line = command.removeprefix("podwire exec ").partition(" -- ")
        await sh(cluster, machine, line)


async def until_healthy(cluster: Cluster) -> None:
    await asyncio.sleep(POLL_S)
    async with asyncio.timeout(CONVERGENCE_S):
        while await cluster.diagnose():
            await asyncio.sleep(POLL_S)


def test_failures_of_a_fabric(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        trace = await cluster.trace("client", await server(cluster))
        routers = [each for each in trace.path if each["kind"] == "router"]
        assert [each["direction"] for each in routers] == ["request"] * 3 + ["reply"] * 3
        tor, spine = routers[:2]
        assert (tor["node"], tor["in_device"]) == ("tor-0", "eth0")
        assert tor["outer"]["tunnel"] == "vxlan"
        assert [hop["via"] for hop in tor["next_hops"]] == ["172.23.0.0", "172.23.1.0"]
        assert tor["route"]["via"] == f"172.23.{spine['node'][-1]}.0"
        assert "by hash" in tor["summary"]
        assert (await cluster.trace_matrix(nodes=True)).sources[2:4] == ("tor-0", "tor-1")

        async with cluster.cut("tor-0", "spine-0"):
            await only(cluster, "link-cut", "tor-0 and spine-0", "flows that hash", traced=True)
            await asyncio.sleep(HOLD_S)
            assert (await only(cluster, "link-cut", "redundancy")).effects
            assert not (await cluster.trace("client", await server(cluster))).cause
        await until_healthy(cluster)
        for router, script, kind, fact, traced in (
            ("tor-0", "iptables -A FORWARD -p udp -j DROP", "firewall-drop", "port 8472", False),
            ("tor-0", "ip link set eth1 mtu 1300", "mtu", "tor-0's eth1 has MTU 1300", False),
            ("tor-0", "birdc disable spine_0", "session-down", "disabled with birdc", False),
        ):
            await sh(cluster, router, script)
            await repair(cluster, await only(cluster, kind, fact, traced=traced))
            await until_healthy(cluster)
        await sh(cluster, "spine-0", "iptables -P FORWARD DROP")
        closed = await only(cluster, "firewall-drop", "forwarded packets")
        await sh(cluster, "spine-0", closed.remedy.partition(" -- ")[2])
        await until_healthy(cluster)
        await sh(cluster, "tor-1", "ip link set eth0 down")
        await only(cluster, "nic-down", "tor-1's eth0", "cannot reach", traced=True)

    run(tmp_path, check, racks=2)


def test_a_router_is_not_blamed_for_a_packet_that_a_node_has_sent_on(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        node = (await cluster.get("pod/w1"))["spec"]["nodeName"]
        await sh(cluster, node, "ip link del cni0")
        await only(cluster, "device-mismatch", f"{node} has lost cni0", traced=True)

    run(tmp_path, check, racks=2)


def test_static_routes(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster, is_routable=False)
        # The first is the one that also breaks DNS, which depends on the node that runs CoreDNS.
        there, back = sorted(await cluster.diagnose(), key=lambda finding: finding.node)
        assert "r1 has no route to 172.24.1.0/24" in (await cluster.trace("node-0", "node-1")).cause
        await repair(cluster, there)
        cause = (await cluster.trace("node-0", "node-1")).cause
        assert cause == f"The request arrives, but its reply does not: {back.cause}"
        await repair(cluster, back)
        assert await cluster.diagnose() == []
        trace = await cluster.trace("node-0", "node-1:22")
        assert (trace.cause, "r1 forwards at most 1400 bytes" in trace.text) == ("", True)

        await sh(cluster, "r1", "ip route replace 172.24.1.0/24 via 172.24.2.3")
        await sh(cluster, "r3", "ip route add 172.24.1.0/24 via 172.24.2.2")
        await only(cluster, "routing-loop", "between r1 and r3")
        await sh(cluster, "r3", "ip route replace 172.24.1.0/24 via 172.24.2.5")
        assert "r1 and r3 lose 30 %" in (await cluster.trace("node-0", "node-1:22")).cause
        await sh(cluster, "r2", "sysctl -w net.ipv4.conf.all.rp_filter=1")
        await repair(cluster, await only(cluster, "rp-filter", "r2", "on eth2"))

        await sh(cluster, "r1", "ip route replace 172.24.1.0/24 via 172.24.2.1")
        await sh(cluster, "r2", "ip route add 172.24.1.11 via 172.24.2.0")
        await repair(cluster, await only(cluster, "routing-loop", "r1 and r2", traced=True))
        assert await cluster.diagnose() == []

    run(tmp_path, check, **STATIC)


def test_the_routes_of_one_remedy_are_not_blamed_for_the_missing_route_back(tmp_path: Path) -> None:
    """Routers with BGP need static routes too, to the networks behind a router without it."""

    async def check(cluster: Cluster) -> None:
        await repair(cluster, (await cluster.diagnose())[0])
        for source, target in (("node-0", "node-1"), ("node-1", "node-0")):
            trace = await cluster.trace(source, target)
            assert "has no route to" in trace.cause
        await repair(cluster, (await cluster.diagnose())[0])
        assert (await cluster.trace("node-0", "node-1")).delivered
        assert await cluster.diagnose() == []

    routers = ["r1", "r2", {"name": "r3", "bgp": False}]
    links = [["node-0", "r1"], ["node-1", "r3"], ["r1", "r2"], ["r2", "r3"]]
    run(tmp_path, check, routers=routers, links=links)


@pytest.mark.thorough("weave")
@pytest.mark.parametrize("network", ["weave", "gossip"])
def test_a_healthy_fabric_has_no_finding(tmp_path: Path, network: str) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        assert await cluster.diagnose() == []
        trace = await cluster.trace("client", "web:80")
        assert (trace.cause, sum(each["kind"] == "router" for each in trace.path)) == ("", 6)

    run(tmp_path, check, racks=2, network=network)


def test_the_peers_of_a_rack(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        assert await cluster.diagnose() == []
        for spec, kind, fact in (
            ('{"asNumber":65009}', "wrong-as-number", "asNumber: 65009 instead of 65001"),
            ('{"peerIP":"172.20.1.2"}', "wrong-bgp-peer", 'instead of "172.20.1.1"'),
        ):
            await sh(cluster, "node-0", f"calicoctl patch bgppeer tor-1 -p '{{\"spec\":{spec}}}'")
            await asyncio.sleep(HOLD_S)
            finding = await only(cluster, kind, fact, traced=True)
            await sh(cluster, "node-0", finding.remedy.partition(": podwire ")[2])
            await until_healthy(cluster)
        await sh(cluster, "node-0", "calicoctl delete bgppeer tor-1")
        await asyncio.sleep(HOLD_S)
        await only(cluster, "no-bgp-peers", "BGPPeer tor-1 was deleted", traced=True)

    run(tmp_path, check, racks=2, network="calico")


@pytest.mark.thorough("l2*")
@pytest.mark.parametrize(
    ("mode", "kind"), [("bgp", "not-announced"), ("l2", "layer-2-behind-router")]
)
def test_an_address_that_clients_cannot_reach(tmp_path: Path, mode: str, kind: str) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        if mode == "bgp":
            labels = {"node.kubernetes.io/exclude-from-external-load-balancers": ""}
            await cluster._api.client.patch(NODES, "", "node-1", {"metadata": {"labels": labels}})
        await cluster.apply(
            service("lb", "web", type="LoadBalancer", externalTrafficPolicy="Local")
        )
        await asyncio.sleep(5)
        finding = await only(cluster, kind, "Service lb")
        address = (await cluster.get("service/lb"))["status"]["loadBalancer"]["ingress"][0]["ip"]
        assert (await cluster.trace("client-0", f"{address}:80")).cause == finding.cause

    run(tmp_path, check, racks=2, clients=1, loadBalancerMode=mode, loadBalancerPool=POOL)


def test_a_wide_route_is_not_blamed_for_the_routes_of_a_failed_session(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        await set_scene(cluster)
        for device in ("wide0", "vpn0"):
            await sh(cluster, "node-0", f"ip link add {device} type dummy; ip link set {device} up")
        await sh(cluster, "node-0", "ip route add 192.128.0.0/10 dev wide0")
        assert (await cluster.trace("client", await server(cluster))).delivered
        vpn = "ip route add 172.20.0.0/24 dev vpn0 table 86; ip rule add lookup 86 priority 5086"
        await sh(cluster, "node-0", vpn)
        await asyncio.sleep(CONVERGENCE_S)
        trace = await cluster.trace("client", await server(cluster))
        assert "wide0" in trace.text
        assert "lookup 86" in trace.cause, trace.text

    run(tmp_path, check, racks=2, nodes=3, network="calico")
