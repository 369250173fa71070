"""A remedy holds for the next pod too, and creates what its object needs."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.sim.diagnosis.test_control_servers import (
    ALLOW_LIST,
    cluster_of,
    new_pods_connect,
    paste,
)
from tests.support.builders import pod
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.podwire(time="virtual")

# As firewalld does when it reloads.
RELOAD = """
iptables -F
iptables -X
iptables -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -A FORWARD -j REJECT --reject-with icmp-host-prohibited
"""
SYSTEM = "kubectl -n kube-system delete"
RBAC = "clusterrole/system:coredns clusterrolebinding/system:coredns"


@pytest.mark.parametrize("network", ["flannel", "calico"])
async def test_a_reloaded_firewall_stays_and_admits_all_pods(tmp_path: Path, network: str) -> None:
    async with cluster_of(tmp_path, f"nodes: 3\nnetwork: {{type: {network}}}\n") as cluster:
        for node in cluster.nodes:
            await sh(cluster, node, RELOAD)
        await asyncio.sleep(100)
        remedy = (await cluster.diagnose())[0].remedy
        assert " -D " not in remedy
        await paste(cluster, remedy, settle_s=30)
        assert await new_pods_connect(cluster, "web", 80)


async def test_an_exception_admits_pods_also_behind_their_nodes(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, "nodes: 3\ndns: false\ncontrolTraffic: host\n") as cluster:
        server = pod("agent", "node-1")
        server["spec"]["hostNetwork"] = True
        await cluster.apply(server)
        await cluster.wait("pod/agent")
        await sh(cluster, "node-1", ALLOW_LIST)
        await paste(cluster, (await cluster.trace("client", "172.17.4.202:80")).remedy)
        assert await new_pods_connect(cluster, "172.17.4.202", 80)


@pytest.mark.parametrize(
    "deletion",
    [
        "kubectl delete namespace kube-flannel",
        f"{SYSTEM} daemonset/kube-proxy configmap/kube-proxy serviceaccount/kube-proxy",
        f"{SYSTEM} deployment/coredns configmap/coredns serviceaccount/coredns {RBAC}",
    ],
)
@pytest.mark.expected_denial("kube-system:coredns")
async def test_an_addon_returns_with_what_it_needs(tmp_path: Path, deletion: str) -> None:
    async with cluster_of(tmp_path, "nodes: 2\nsystemPods: true\nrbac: true\n") as cluster:
        await sh(cluster, "node-0", deletion)
        await asyncio.sleep(60)
        await paste(cluster, (await cluster.diagnose())[0].remedy, settle_s=60)
        assert not await cluster.diagnose()
        assert await new_pods_connect(cluster, "web", 80)


async def test_a_service_returns_with_its_namespace_and_pods(tmp_path: Path) -> None:
    async with cluster_of(tmp_path, "nodes: 2\n") as cluster:
        script = """
            kubectl create namespace shop
            kubectl -n shop create deployment api --image=nginx
            kubectl -n shop create deployment other --image=nginx
            kubectl -n shop expose deployment api --port 80
            kubectl delete namespace shop
        """
        await sh(cluster, "node-0", script)
        await asyncio.sleep(60)
        remedy = (await cluster.trace("client", "api.shop:80")).remedy
        assert "other" not in remedy
        await paste(cluster, remedy, settle_s=60)
        assert (await cluster.trace("client", "api.shop:80")).delivered


async def test_an_exception_admits_the_subnet_of_many_nodes(tmp_path: Path) -> None:
    settings = "nodes: 9\ndns: false\ncontrolPlane: {ip: 172.17.4.201}\n"
    async with cluster_of(tmp_path, settings) as cluster:
        await sh(cluster, "node-0", ALLOW_LIST)
        (finding,) = await cluster.diagnose()
        assert "-s 172.17.4.0/22,10.2.0.0/16 -d 172.17.4.201 " in finding.remedy
