"""Nodes announce the addresses of Services to their routers, and clients reach them."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.emulator.kube.client.resource import EVENTS
from podwire.emulator.kube.metallb.advertising import EXCLUDED
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

ADDRESS = "198.51.100.7"
# Rack 0 has node-0 and node-2.
NODE_0, NODE_1, NODE_2 = "172.20.0.11", "172.20.1.11", "172.20.0.12"
ONE_ROUTER = """\
nodes: 2
clients: 1
routers: [{name: r1, as: 65010}, {name: r2, as: 65020}]
links:
- {ends: [node-0, node-1, r1], cidr: 10.1.0.0/24}
- {ends: [r1, r2], cidr: 10.9.0.0/31}
- [client-0, r2]
"""


def whoami_on(node: str) -> dict[str, Any]:
    return pod(f"web-{node}", node, image="traefik/whoami", app="web")


def balancer(address: str = ADDRESS, **spec: Any) -> dict[str, Any]:
    return service(type="LoadBalancer", annotations={"metallb.io/loadBalancerIPs": address}, **spec)


def metallb(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "metallb.io/v1beta2" if kind == "BGPPeer" else "metallb.io/v1beta1",
        "kind": kind,
        "metadata": {"name": name, "namespace": "metallb-system"},
        "spec": spec,
    }


def label(node: str, value: str) -> dict[str, Any]:
    metadata = {"name": node, "labels": {EXCLUDED: value}}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata}


def on(node: str) -> list[dict[str, Any]]:
    return [{"matchLabels": {"kubernetes.io/hostname": node}}]


class Fabric:
    def __init__(self, cluster: podwire.Cluster) -> None:
        self.cluster = cluster

    async def run(self, machine: str, command: str) -> str:
        return (await self.cluster.exec(machine, "sh", "-c", command)).stdout

    async def until_shown(self, machine: str, command: str, text: str) -> str:
        return await self.cluster.until(
            lambda: self.run(machine, command), lambda output: text in output, timeout=60
        )

    async def until_routed(self, router: str, prefix: str, *hops: str) -> None:
        def has_hops(output: str) -> bool:
            return sorted(re.findall(r"via (\S+)", output)) == sorted(hops)

        await self.cluster.until(
            lambda: self.run(router, f"ip route show {prefix}"), has_hops, timeout=60
        )

    async def fetch(self, address: str = ADDRESS) -> str:
        return await self.until_shown("client-0", f"curl -s -m 2 {address}", "Hostname: web")

    async def verdict(self) -> tuple[str, list[str]]:
        """Return the Service's condition, and the findings with their remedies."""
        await asyncio.sleep(12)  # of virtual time
        (condition,) = (await self.cluster.get("service/web"))["status"]["conditions"]
        findings = [f"{each.cause} {each.remedy}" for each in await self.cluster.diagnose()]
        return f"{condition['status']}: {condition['message']}", findings

    async def responders(self) -> set[str]:
        output = await self.run("client-0", f"for i in $(seq 24); do curl -s -m 2 {ADDRESS}; done")
        assert output.count("RemoteAddr: 203.0.113.10:") == 24
        return set(re.findall(r"Hostname: web-(\S+)", output))


def simulate(text: str, tmp_path: Path, scenario: Callable[[Fabric], Awaitable[None]]) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(text)

    async def main() -> None:
        async with podwire.Cluster(file, time="virtual") as cluster:
            await scenario(Fabric(cluster))

    podwire.run(main, time="virtual")


def test_without_clients_nodes_connect_to_routers_on_demand(tmp_path: Path) -> None:
    async def scenario(fabric: Fabric) -> None:
        await asyncio.sleep(10)  # of virtual time
        assert "Node_" not in await fabric.run("tor-0", "birdc show protocols")
        peer = metallb("BGPPeer", "tor", myASN=64500, peerASN=65000, peerAddress="172.20.0.1")
        await fabric.cluster.apply([peer])
        await fabric.until_shown("tor-0", "birdc show protocols | grep Node_", "Established")
        assert "Node_" not in await fabric.run("tor-1", "birdc show protocols")
        await fabric.cluster.apply([whoami_on("node-1"), balancer()])
        await fabric.until_routed("tor-1", ADDRESS, NODE_1)

    simulate("racks: 2\nnodes: 2\ndns: false\n", tmp_path, scenario)


@pytest.mark.thorough("gossip", "weave")
@pytest.mark.parametrize(
    "network",
    ["gossip", "weave", "{type: calico, ipipMode: Always}", "{type: flannel}\nrbac: true"],
)
def test_a_client_reaches_a_service(network: str, tmp_path: Path) -> None:
    async def scenario(fabric: Fabric) -> None:
        await fabric.cluster.apply([whoami_on("node-1"), balancer()])
        await fabric.until_routed("tor-0", ADDRESS, NODE_0)
        await fabric.until_routed("tor-1", ADDRESS, NODE_1)
        await fabric.fetch()
        assert 'from nodes "node-0", "node-1"' in (await fabric.verdict())[0]
        assert ADDRESS not in await fabric.run("node-0", "ip route")
        await fabric.cluster.delete("pod/web-node-1")
        await fabric.until_routed("border", ADDRESS)

    simulate(f"racks: 2\nspines: 1\nnodes: 2\nclients: 1\nnetwork: {network}", tmp_path, scenario)


@pytest.mark.parametrize(
    ("network", "prefix"), [("flannel", ADDRESS), ("calico", "198.51.100.0/24")]
)
def test_routers_spread_flows_over_the_announcing_nodes(
    network: str, prefix: str, tmp_path: Path
) -> None:
    async def scenario(fabric: Fabric) -> None:
        cluster = fabric.cluster
        await cluster.apply([whoami_on("node-0"), whoami_on("node-2"), balancer()])
        await fabric.until_routed("tor-0", prefix, NODE_0, NODE_2)
        await fabric.until_routed("tor-1", prefix, NODE_1)
        assert "203.0.113.10" not in await fabric.fetch()

        await cluster.apply(balancer(externalTrafficPolicy="Local"))
        await fabric.until_routed("tor-0", ADDRESS, NODE_0, NODE_2)
        await fabric.until_routed("tor-1", ADDRESS, "172.23.0.2", "172.23.1.2")
        await cluster.wait("service/web", "served")
        assert await fabric.responders() == {"node-0", "node-2"}

        now = asyncio.get_running_loop().time
        async with cluster.poweroff("node-2"):
            began = now()
            await fabric.until_routed("tor-0", ADDRESS, NODE_0)
            assert 5 < now() - began < 10  # the hold time, less the age of the last keepalive
            assert await fabric.responders() == {"node-0"}
        await fabric.until_routed("tor-0", ADDRESS, NODE_0, NODE_2)

        await cluster.apply(label("node-0", "true"))
        await fabric.until_routed("tor-0", ADDRESS, NODE_2)
        await fabric.until_routed("tor-0", prefix, NODE_2)

    simulate(f"{{racks: 2, nodes: 3, clients: 1, network: {network}}}", tmp_path, scenario)


def test_the_speaker_is_a_unit(tmp_path: Path) -> None:
    async def scenario(fabric: Fabric) -> None:
        cluster = fabric.cluster
        await cluster.apply([whoami_on("node-0"), balancer()])
        await fabric.until_routed("r1", ADDRESS, "10.1.0.11", "10.1.0.12")
        journal = await fabric.run("node-0", "journalctl -u speaker")
        assert "BGP session up: r1" in journal
        assert f"Service announced: default/web as {ADDRESS}/32" in journal
        for fault in (cluster.crash, cluster.hang):
            async with fault("node-1/speaker"):
                await fabric.until_routed("r1", ADDRESS, "10.1.0.11")
            await fabric.until_routed("r1", ADDRESS, "10.1.0.11", "10.1.0.12")
        events = await cluster._api.client.list(EVENTS)
        messages = {each["message"] for each in events.items}
        assert 'announcing from node "node-0" with protocol "bgp"' in messages
        assert await cluster.diagnose() == []

    simulate(ONE_ROUTER + "loadBalancerMode: bgp", tmp_path, scenario)


def test_metallbs_objects_drive_the_speaker(tmp_path: Path) -> None:
    peer = {"myASN": 65010, "peerASN": 65010, "peerAddress": "10.1.0.1", "holdTime": "6s"}

    async def scenario(fabric: Fabric) -> None:
        cluster = fabric.cluster
        await cluster.apply(
            metallb("BGPPeer", "r1", **peer, routerID="1.2.3.4", nodeSelectors=on("node-1"))
        )
        shown = await fabric.until_shown("r1", "birdc show protocols all", "1.2.3.4")
        assert re.search(r"Hold timer: +[\d.]+/6\n", shown)

        marked = {
            "aggregationLength": 28,
            "localPref": 150,
            "communities": ["65010:7", "large:1:2:3"],
        }
        await cluster.apply(
            [
                metallb("IPAddressPool", "edge", addresses=["192.0.2.0/24"]),
                metallb("BGPAdvertisement", "hosts", ipAddressPools=["edge"], peers=["other"]),
                metallb("BGPAdvertisement", "range", ipAddressPools=["edge"], **marked),
                whoami_on("node-0"),
                balancer("192.0.2.20"),
            ]
        )
        await fabric.until_routed("r1", "192.0.2.16/28", "10.1.0.12")
        await fabric.fetch("192.0.2.20")
        shown = await fabric.run("r1", "birdc show route all 192.0.2.16/28")
        assert all(text in shown for text in ("local_pref: 150", "(65010,7)", "(1, 2, 3)")), shown
        assert await fabric.run("r1", "ip route show 192.0.2.20") == ""

        await cluster.apply(metallb("BGPAdvertisement", "hosts", peers=["r1"]))
        await fabric.until_routed("r1", "192.0.2.20", "10.1.0.12")
        await cluster.apply(metallb("BGPAdvertisement", "hosts", nodeSelectors=on("node-0")))
        await fabric.until_routed("r1", "192.0.2.20")

        await cluster.apply(
            metallb("BGPPeer", "r1", myASN=1, peerASN=65020, peerAddress="10.9.0.1")
        )
        await fabric.until_routed("r1", "192.0.2.16/28")
        await fabric.until_shown("node-0", "journalctl -u speaker", "ebgpMultiHop is not set")

    simulate(ONE_ROUTER, tmp_path, scenario)


def test_calico_announces_cluster_and_external_addresses(tmp_path: Path) -> None:
    async def scenario(fabric: Fabric) -> None:
        cluster = fabric.cluster
        patch = (
            '{"spec": {"serviceClusterIPs": [{"cidr": "10.3.0.0/16"}], '
            '"serviceExternalIPs": [{"cidr": "192.0.2.0/24"}]}}'
        )
        result = await cluster.exec(
            "node-0", "calicoctl", "patch", "bgpconfig", "default", "-p", patch
        )
        assert result.exit_code == 0, result.stderr
        await cluster.apply([whoami_on("node-1"), balancer(externalIPs=["192.0.2.1"])])
        for address in (
            ADDRESS,
            "192.0.2.1",
            (await cluster.get("service/web"))["spec"]["clusterIP"],
        ):
            await fabric.fetch(address)

        # MetalLB cannot have a second session with the router that Calico uses.
        peer = {"myASN": 64500, "peerASN": 65000, "peerAddress": "172.20.0.1"}
        await cluster.apply(metallb("BGPPeer", "tor", **peer, nodeSelectors=on("node-0")))
        await asyncio.sleep(3)
        (finding,) = await cluster.diagnose()
        assert "one session per address, and the pod network peers with it" in finding.cause
        assert finding.remedy.startswith("Delete MetalLB's BGPPeer")
        await fabric.fetch()

        pool = metallb("IPAddressPool", "own", addresses=["192.168.10.0/24"])
        await cluster.apply([pool, metallb("BGPAdvertisement", "own"), balancer("192.168.10.1")])
        condition, (_, unannounced) = await fabric.verdict()
        assert re.match("False: .* established BGP session; .* serviceLoadBalancerIPs", condition)
        assert re.search("Add the pool's range to .*serviceLoadBalancerIPs", unannounced)

    simulate("{racks: 2, spines: 1, nodes: 2, clients: 1, network: calico}", tmp_path, scenario)


def test_mistakes_in_peers_and_advertisements_are_named(tmp_path: Path) -> None:
    peer = {"myASN": 64500, "peerAddress": "172.20.0.1"}

    async def scenario(fabric: Fabric) -> None:
        cluster = fabric.cluster
        await cluster.apply(
            [
                metallb("IPAddressPool", "own", addresses=["192.0.2.0/24"]),
                metallb("BGPAdvertisement", "own", peers=["tor"]),
                metallb("BGPPeer", "tor", **peer, peerASN=64501),
                whoami_on("node-0"),
                balancer("192.0.2.1"),
            ]
        )
        condition, findings = await fabric.verdict()
        assert re.match("False: .* established BGP session", condition)
        text = "\n".join(findings)
        assert re.search("tor has peerASN 64501, but the peer is in AS 65000", text)
        assert re.search("tor is on another link.* nodeSelectors", text)

        right = metallb("BGPPeer", "tor", **peer, peerASN=65000, nodeSelectors=on("node-0"))
        await cluster.apply(right)
        announced = 'True: announcing from nodes "node-0" with protocol "bgp"'
        assert await fabric.verdict() == (announced, [])
        async with cluster.cut("node-0", "tor-0"):
            assert (await fabric.verdict())[0].startswith("False")

        kept = metallb("BGPAdvertisement", "own", communities=["65535:65282"])
        await cluster.apply([kept, metallb("L2Advertisement", "own")])
        _, (finding,) = await fabric.verdict()
        assert re.match("The route .* first router .no-advertise.*65535:65282", finding)

    simulate("{racks: 2, spines: 1, nodes: 2, clients: 1, dns: false}", tmp_path, scenario)


def test_an_unannounced_address_on_one_segment(tmp_path: Path) -> None:
    async def scenario(fabric: Fabric) -> None:
        await fabric.cluster.apply(
            [
                metallb("IPAddressPool", "own", addresses=["172.17.6.0/30"]),
                metallb("L2Advertisement", "own", interfaces=["ens18"]),
                metallb("BGPAdvertisement", "own", communities=["nope"]),
                metallb("BGPPeer", "far", myASN=64500, peerASN=64501, peerAddress="10.0.0.1"),
                whoami_on("node-0"),
                balancer("172.17.6.1"),
            ]
        )
        condition, (session, unannounced) = await fabric.verdict()
        assert condition.endswith("a Community that defines 'nope'")
        assert "no BGP session with 10.0.0.1" in session
        assert "address 172.17.6.1 (no node answers ARP" in unannounced

    simulate("{nodes: 1, clients: 1, dns: false}", tmp_path, scenario)
