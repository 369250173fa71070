"""Gossip with ``networkPolicies``: the pods' nodes filter, on any path, and relays do not."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import CONVERGENCE_S, sh

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.slow

NETWORK = {"type": "gossip"}
# The relay, node-1, has an isolated pod too.
CLIENTS = {
    "friend": "node-0",
    "stranger": "node-0",
    "muted": "node-0",
    "bystander": "node-1",
    "neighbor": "node-2",
}


def apps(*names: str) -> dict[str, Any]:
    expression = {"key": "app", "operator": "In", "values": list(names)}
    return {"podSelector": {"matchExpressions": [expression]}}


def policy(name: str, selected: dict[str, Any], **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name},
        "spec": selected | spec,
    }


async def deploy(cluster: Cluster) -> list[str]:
    """Create the policies and pods; return the URLs of the server's pod and of its Service."""
    await cluster.apply(policy("guard", apps("web"), ingress=[{"from": [apps("friend", "muted")]}]))
    await cluster.apply(
        policy("mute", apps("muted", "bystander"), policyTypes=["Ingress", "Egress"])
    )
    await cluster.apply([pod("web", "node-2"), service("web")])
    for name, node in CLIENTS.items():
        await cluster.apply(pod(name, node, image="busybox", command=["sleep", "9999"]))
        await cluster.wait(f"pod/{name}")
    ipv4, ipv6 = (each["ip"] for each in (await cluster.wait("pod/web"))["status"]["podIPs"])
    cluster_ip = (await cluster.get("service/web"))["spec"]["clusterIP"]
    return [f"http://{host}/" for host in (ipv4, f"[{ipv6}]", cluster_ip)]


async def connects(cluster: Cluster, client: str, url: str) -> bool:
    return (await cluster.exec(client, "wget", "-qO-", "-T", "1", url)).exit_code == 0


async def check_only_friend_connects(cluster: Cluster, urls: list[str]) -> None:
    for url in urls:
        async with asyncio.timeout(CONVERGENCE_S):
            while not await connects(cluster, "friend", url):
                await asyncio.sleep(0.5)
        results = await asyncio.gather(*(connects(cluster, name, url) for name in CLIENTS))
        assert results == [name == "friend" for name in CLIENTS], url


async def check_paths(cluster: Cluster, urls: list[str]) -> None:
    await check_only_friend_connects(cluster, urls)

    # Only the requests take the relay.
    relay = (await cluster.get("node/node-1"))["status"]["addresses"][0]["address"]
    server = (await cluster.get("pod/web"))["status"]["podIP"]
    await sh(cluster, "node-0", f"ip route add {server} via {relay} dev tunl0 onlink")
    await check_only_friend_connects(cluster, urls)
    await sh(cluster, "node-0", f"ip route del {server}")

    async with cluster.cut("node-0", "node-2"):
        await check_only_friend_connects(cluster, urls)
        for client, name in ("stranger", "guard"), ("muted", "mute"):
            assert f"NetworkPolicy {name}" in (await cluster.trace(client, urls[0])).cause


async def check_daemon_faults(cluster: Cluster, urls: list[str]) -> None:
    async with cluster.crash("node-2/gossip"):
        assert not await connects(cluster, "neighbor", urls[0])
    await check_only_friend_connects(cluster, urls[:1])

    await sh(cluster, "node-2", "iptables -F POD-POLICY")
    assert not await connects(cluster, "friend", urls[0])
    assert any("systemctl restart gossip" in each.remedy for each in await cluster.diagnose())
    await sh(cluster, "node-2", "systemctl restart gossip")
    await check_only_friend_connects(cluster, urls[:1])

    await sh(cluster, "node-2", "systemctl stop gossip; sleep 2; iptables -F POD-POLICY")
    await sh(cluster, "node-2", "systemctl start gossip")
    await check_only_friend_connects(cluster, urls[:1])


def test_policies_apply_on_every_path_and_after_faults_of_the_daemon(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(json.dumps({"network": NETWORK, "nodes": 3, "rbac": True, "ipFamily": "dual"}))

    async def main() -> None:
        async with podwire.Cluster(file, dns=False, time="virtual") as cluster:
            urls = await deploy(cluster)
            assert await cluster.diagnose() == []
            await check_paths(cluster, urls)
            await check_daemon_faults(cluster, urls)

    podwire.run(main, time="virtual", seed=1)
