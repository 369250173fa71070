"""What ``diagnose`` and ``trace`` report about machines, firewalls and routing daemons."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import podwire
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh
from tests.support.networks.bgp_passwords import password_role

if TYPE_CHECKING:
    from podwire import Cluster, Finding

pytestmark = pytest.mark.usefixtures("small_dns")

# Firewalls apply to BGP and to the API server's clients.
EMULATED = Path(__file__).with_name("emulated-control.yaml")
TWO_SUBNETS = {
    "nodeNetwork": {"cidr": "10.10.64.0/19", "gateway": "10.10.64.1"},
    "controlPlane": {"ip": "10.10.64.101"},
    "etcd": {"ip": "10.10.64.51"},
    "nodes": [
        {"name": "node-0", "ip": "10.10.68.222/20"},
        {"name": "node-1", "ip": "10.10.95.205/20"},
    ],
}


def cluster_of(directory: Path, **fields: object) -> Cluster:
    file = directory / "cluster.yaml"
    file.write_text(json.dumps({"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster", **fields}))
    return podwire.Cluster(file, time="virtual")


def both_ways(match: str) -> str:
    return "; ".join(f"iptables -I {chain} {match} -j DROP" for chain in ("INPUT", "OUTPUT"))


async def only_finding(cluster: Cluster, *facts: str, traced: bool = False) -> Finding:
    """Check that there is one finding, and with ``traced`` that the trace names it, too."""
    findings = await cluster.diagnose()
    assert len(findings) == 1, findings
    assert [fact for fact in facts if fact not in findings[0].cause] == [], findings
    if traced:
        address = (await cluster.get("pod/w1"))["status"]["podIP"]
        trace = await cluster.trace("client", f"{address}:80")
        assert (trace.delivered, trace.cause) == (False, findings[0].cause)
    return findings[0]


async def repair(cluster: Cluster, finding: Finding, wait_s: float = 0) -> None:
    """Run the commands of a remedy, and check that the cluster is healthy."""
    commands = finding.remedy.partition(": ")[2].replace("podwire ", "")
    await sh(cluster, finding.node, commands.replace(f"exec {finding.node} -- ", ""))
    await asyncio.sleep(wait_s)
    assert await cluster.diagnose() == []


@pytest.mark.podwire(EMULATED, time="virtual")
async def test_blocked_control_and_tunnel_traffic(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    ports = [{"port": 80, "nodePort": 30080}]
    await cluster.apply(service("outside", "web", type="NodePort", ports=ports))
    await cluster.wait("service/outside", "served")
    assert await cluster.diagnose() == []
    for script, *facts in (
        (both_ways("-p tcp --dport 6443"), "the API server", "TCP port 6443", "OUTPUT"),
        ("iptables -I INPUT -p tcp --sport 2379 -j DROP", "etcd", "INPUT"),
        ("iptables -I FORWARD -j REJECT --reject-with icmp-host-prohibited", "rejects forwarded"),
        ("iptables -I FORWARD -p tcp --sport 80 -j DROP", "drops forwarded"),
        ("iptables -t mangle -A POSTROUTING -d 172.17.4.201 -j DROP", "those on node-0"),
        ("iptables -t raw -I PREROUTING -p tcp --dport 30000:32767 -j DROP", "30080", "raw"),
        ("iptables -N OWN; iptables -A OWN -p udp -j DROP; iptables -A INPUT -j OWN", "in OWN"),
        ("iptables -P INPUT DROP", "the policy of INPUT"),
    ):
        await sh(cluster, "node-1", script)
        await repair(cluster, await only_finding(cluster, "node-1's firewall", *facts))
    harmless = (
        "iptables -A INPUT -p tcp --dport 22 -j DROP; iptables -A INPUT -m limit -j LOG;"
        "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT;"
        "iptables -A INPUT -p tcp --sport 6443 -j DROP;"
        "iptables -A INPUT -s 203.0.113.0/24 -j DROP"
    )
    await sh(cluster, "node-1", harmless)
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual", nodes=5)
async def test_machines_links_and_daemons(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    for fault, *facts in (
        (cluster.cut("node-1"), "node-1 and all other machines is cut"),
        (cluster.impair("node-0", "node-1", loss=30), "node-0 and node-1 loses 30 %"),
        (cluster.hang("node-1/flanneld"), "node-1's flanneld hangs"),
        (cluster.crash("kube-proxy"), "kube-proxy on node-0 and 4 other nodes is down"),
        (cluster.slow("node-2"), "node-2 is slow"),
        (cluster.hang("etcd"), "etcd hangs"),
        (cluster.hang("controlplane"), "The API server hangs"),
    ):
        async with fault:
            await only_finding(cluster, *facts)
    await sh(cluster, "node-1", "systemctl stop kubelet")
    await repair(cluster, await only_finding(cluster, "node-1's kubelet is stopped"), 1)
    async with cluster.poweroff("node-1"):
        await only_finding(cluster, "node-1 has no power")
        await asyncio.sleep(60)  # web loses its endpoint
        await only_finding(cluster, "node-1 has no power")


def test_an_exhausted_pod_subnet(tmp_path: Path) -> None:
    async def check() -> None:
        network = {"type": "flannel", "subnetLen": 29}
        async with cluster_of(tmp_path, network=network, nodes=2) as cluster:
            for number in range(7):
                await cluster.apply(pod(f"p{number}", "node-1"))
            await asyncio.sleep(5)
            full = await only_finding(cluster, "node-1's subnet", "/29 has no free address")
            assert "/29 has no free address" in (await cluster.trace("node-0", "p6:80")).cause
            assert full.node == "node-1"

    podwire.run(check, time="virtual")


@pytest.mark.thorough("ipip-off*")
@pytest.mark.parametrize(
    ("network", "fact"),
    [
        pytest.param(
            {"type": "flannel", "backend": "host-gw"}, "host-gw cannot", id="host-gw-across-router"
        ),
        pytest.param({"type": "calico", "nodeToNodeMesh": False}, "mesh is off", id="bgp-mesh-off"),
        pytest.param(
            {"type": "calico", "ipipMode": "Never"}, "ipipMode Never", id="ipip-off-across-router"
        ),
    ],
)
def test_unworkable_settings(tmp_path: Path, network: dict[str, object], fact: str) -> None:
    async def check() -> None:
        async with cluster_of(tmp_path, network=network, **TWO_SUBNETS) as cluster:
            await set_scene(cluster, is_routable=False)
            await only_finding(cluster, fact, traced=True)

    podwire.run(check, time="virtual")


@pytest.mark.podwire(EMULATED, time="virtual", network="calico")
async def test_blocked_ipip_blocked_bgp_and_a_wrong_bgp_address(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    assert await cluster.diagnose() == []
    await sh(cluster, "node-1", "iptables -t raw -I PREROUTING -p 4 -j DROP")
    await repair(cluster, await only_finding(cluster, "node-1's firewall drops IP in IP"))

    await sh(cluster, "node-1", both_ways("-p tcp --dport 179"))
    await sh(cluster, "node-0", "birdc restart all")
    await asyncio.sleep(5)
    finding = await only_finding(cluster, "node-1's firewall", "TCP port 179", traced=True)
    await repair(cluster, finding, 30)

    patch = '{"spec":{"bgp":{"ipv4Address":"10.0.2.15/24"}}}'
    await sh(cluster, "node-0", f"calicoctl patch node node-1 -p '{patch}'")
    await asyncio.sleep(5)
    await repair(cluster, await only_finding(cluster, "10.0.2.15 for node-1", traced=True), 30)


@pytest.mark.podwire(time="virtual", network="calico", nodes=2)
async def test_wrong_bgp_peers(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    async def apply(kind: str, name: str, **spec: object) -> None:
        metadata = {"name": name}
        version = "crd.projectcalico.org/v1"
        await cluster.apply(
            {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
        )
        await asyncio.sleep(20)

    await apply("BGPConfiguration", "default", nodeToNodeMeshEnabled=False)
    await apply("BGPPeer", "to-0", node="node-1", peerIP="172.17.4.201", asNumber=64512)
    second = {"node": "node-0", "peerIP": "172.17.4.202"}
    await apply("BGPPeer", "to-1", **second, asNumber=65000)
    wrong = await only_finding(cluster, "BGPPeer to-1 has asNumber: 65000")
    assert wrong.kind == "wrong-as-number"

    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"key": "word"}}
    await cluster.apply({**secret, "metadata": {"name": "bgp", "namespace": "kube-system"}})
    await cluster.apply(password_role("bgp", "gone"))
    present, absent = ({"secretKeyRef": {"name": name, "key": "key"}} for name in ("bgp", "gone"))
    first = {"node": "node-1", "peerIP": "172.17.4.201"}
    await apply("BGPPeer", "to-0", **first, asNumber=64512, password=present)
    await apply("BGPPeer", "to-1", **second, asNumber=64512, password=absent)
    # Only node-1 signs its segments, so the session is down.
    assert "Established" not in await sh(cluster, "node-1", "birdc show protocols")
    causes = {each.kind: each.cause for each in await cluster.diagnose()}
    assert "no Secret kube-system/gone" in causes["no-bgp-password"]
    await apply("BGPPeer", "to-1", **second, asNumber=64512, password=present)
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual", network="gossip")
async def test_a_blocked_gossip_port(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    assert await cluster.diagnose() == []
    for protocol in ("tcp", "udp"):
        await sh(cluster, "node-1", both_ways(f"-p {protocol} --dport 7946"))
    await asyncio.sleep(20)
    await only_finding(cluster, "node-1's firewall drops gossip", "7946", traced=True)


@pytest.mark.podwire(time="virtual", network="weave")
async def test_a_blocked_weave_port(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    assert await cluster.diagnose() == []
    await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 6783 -j DROP")
    finding = await only_finding(cluster, "node-1's firewall drops Weave's frames", "6783")
    # The probe itself matches the rule, so the trace quotes it.
    trace = await cluster.trace("client", "w1:80")
    assert (trace.delivered, trace.cause) == (
        False,
        "node-1's firewall drops weave's sleeve packets (UDP 6783) by filter INPUT rule 1: "
        "-p udp --dport 6783 -j DROP.",
    )
    assert trace.remedy.partition(": ")[2] == finding.remedy.partition(": ")[2] != ""
