"""New connections to the API server and etcd are checked, although open ones hide a fault."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import pytest

import podwire
from tests.generated.diagnosis.commands import Terminal, commands_in
from tests.support.builders import SLEEP, pod
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual")

ON_NODE_0 = "nodes: 3\ncontrolPlane: {ip: 172.17.4.201}\n"
IN_RACKS = "nodes: 4\nracks: 2\nnetwork: {type: calico}\ncontrolPlane: {ip: 172.20.0.11}\n"
# A firewall that admits everything that the cluster needs, except the API server's port.
ALLOW_LIST = """
iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -p icmp -j ACCEPT
iptables -A INPUT -p udp --dport 8472 -j ACCEPT
iptables -A INPUT -p tcp -m multiport --dports 22,179,10250 -j ACCEPT
iptables -A INPUT -j REJECT
"""


@asynccontextmanager
async def cluster_of(directory: Path, settings: str) -> AsyncIterator[Cluster]:
    file = directory / "cluster.yaml"
    file.write_text(f"apiVersion: podwire.dev/v1alpha1\nkind: Cluster\n{settings}")
    async with podwire.Cluster(file, time="virtual") as cluster:
        await set_scene(cluster)
        yield cluster


async def paste(cluster: Cluster, remedy: str, settle_s: float = 10) -> None:
    commands = commands_in(remedy)
    assert commands, remedy
    assert not await Terminal(cluster).run(commands)
    await asyncio.sleep(settle_s)


async def new_pods_connect(cluster: Cluster, host: str, port: int) -> bool:
    """Start a pod on each node, and return whether all of them connect."""
    results = []
    for node in cluster.nodes:
        await cluster.apply(pod(f"new-{node}", node, image="nicolaka/netshoot", command=SLEEP))
        await cluster.wait(f"pod/new-{node}")
        results.append(await cluster.exec(f"new-{node}", "nc", "-z", "-w", "5", host, str(port)))
    return not any(result.exit_code for result in results)


@pytest.mark.parametrize(
    "script",
    [
        "ip route add blackhole 172.17.4.51/32",
        "iptables -t nat -A OUTPUT -p tcp --dport 2379 -j REDIRECT --to-ports 15001",
    ],
)
async def test_a_node_that_cannot_reconnect_is_found(tmp_path: Path, script: str) -> None:
    async with cluster_of(tmp_path, "nodes: 2\n") as cluster:
        await sh(cluster, "node-1", script)
        (finding,) = await cluster.diagnose()
        assert "New connections from node-1 to etcd (172.17.4.51:2379) fail." in finding.effects
        await paste(cluster, finding.remedy)
        await sh(cluster, "node-1", "nc -z -w 2 172.17.4.51 2379")
        assert not await cluster.diagnose()


async def test_a_path_that_no_daemon_uses_is_no_fault(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, "nodes: 2\nnetwork: {type: weave}\n") as cluster:
        await sh(cluster, "node-1", "ip route add blackhole 172.17.4.51/32")
        assert not await cluster.diagnose()


async def test_one_finding_names_the_nodes_behind_a_router(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, IN_RACKS) as cluster:
        await sh(cluster, "tor-1", "iptables -A FORWARD -p tcp --dport 6443 --syn -j REJECT")
        (finding,) = await cluster.diagnose()
        assert "tor-1's firewall" in finding.cause
        assert any("from node-1 and node-3 to the API server" in each for each in finding.effects)
        await paste(cluster, finding.remedy)

        await sh(cluster, "node-0", ALLOW_LIST)
        (finding,) = await cluster.diagnose()
        assert "from node-1, node-2 and node-3 fail" in finding.cause
        await paste(cluster, finding.remedy)
        assert await new_pods_connect(cluster, "10.3.0.1", 443)


@pytest.mark.parametrize("command", ["trace", "diagnose"])
async def test_the_exception_for_the_api_admits_only_the_cluster(
    tmp_path: Path, command: str
) -> None:
    async with cluster_of(tmp_path, ON_NODE_0) as cluster:
        await sh(cluster, "node-0", ALLOW_LIST)
        if command == "trace":
            remedy = (await cluster.trace("client", "kubernetes:443")).remedy
        else:
            remedy = (await cluster.diagnose())[0].remedy
        sources = "172.17.4.201,172.17.4.202,172.17.4.203,10.2.0.0/16"
        assert remedy.endswith(f"-s {sources} -d 172.17.4.201 -p tcp --dport 6443 -j ACCEPT")
        await paste(cluster, remedy)
        assert await new_pods_connect(cluster, "10.3.0.1", 443)
        assert not await cluster.diagnose()


async def test_a_firewall_that_accepts_translated_packets_is_no_fault(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, ON_NODE_0) as cluster:
        await sh(cluster, "node-0", ALLOW_LIST.replace("RELATED", "RELATED,DNAT"))
        assert await new_pods_connect(cluster, "10.3.0.1", 443)
        assert not await cluster.diagnose()


async def test_cluster_dns_needs_the_api_server(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, "nodes: 2\nnetwork: {type: calico}\n") as cluster:
        await cluster.apply(
            {
                "apiVersion": "crd.projectcalico.org/v1",
                "kind": "GlobalNetworkPolicy",
                "metadata": {"name": "deny"},
                "spec": {"selector": "k8s-app == 'kube-dns'", "types": ["Egress"]},
            }
        )
        await sh(cluster, "node-0", "kubectl -n kube-system delete pod -l k8s-app=kube-dns")
        await asyncio.sleep(60)
        trace = await cluster.trace("client", "web:80")
        assert trace.cause.startswith("GlobalNetworkPolicy deny isolates kube-system/coredns")
        assert "may or may not" not in trace.cause
        assert len(await cluster.diagnose()) == 1
        await paste(cluster, trace.remedy, settle_s=90)
        assert (await cluster.trace("client", "web:80")).delivered
