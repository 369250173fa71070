"""The default clusters enforce NetworkPolicies, and have no rules for them until one exists."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire import PodwireWarning
from tests.support.builders import pod
from tests.support.cluster.diagnosis import CONVERGENCE_S, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

DENY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny}
spec: {podSelector: {}, policyTypes: [Ingress]}
"""


def on(network: str, **fields: object) -> object:
    file = {"network": {"type": network, **fields}}
    mark = pytest.mark.podwire(file, nodes=2, dns=False, time="virtual")
    return pytest.param(network, marks=mark)


async def start_pods(cluster: Cluster) -> str:
    """Return the server's address."""
    await cluster.apply(pod("client", "node-0", image="busybox", command=["sleep", "9999"]))
    await cluster.apply(pod("web", "node-1"))
    await cluster.wait("pod/client")
    return str((await cluster.wait("pod/web"))["status"]["podIP"])


async def connects(cluster: Cluster, address: str) -> bool:
    return (await cluster.exec("client", "wget", "-qO-", "-T", "1", address)).exit_code == 0


async def until(cluster: Cluster, address: str, *, is_open: bool) -> None:
    async with asyncio.timeout(CONVERGENCE_S):
        while await connects(cluster, address) != is_open:
            await asyncio.sleep(0.1)


@pytest.mark.parametrize("network", [on("flannel"), on("gossip")])
async def test_the_rules_exist_only_with_a_policy(podwire_cluster: Cluster, network: str) -> None:
    cluster, listing = podwire_cluster, "iptables -S; ipset list -n"
    address = await start_pods(cluster)
    await until(cluster, address, is_open=True)
    before = await sh(cluster, "node-1", listing)
    assert "policy-" not in before.lower()
    for _ in range(2):
        await cluster.apply(DENY)
        await until(cluster, address, is_open=False)
        await cluster.delete("networkpolicy/deny")
        await until(cluster, address, is_open=True)
        assert await sh(cluster, "node-1", listing) == before
    assert await cluster.diagnose() == []


@pytest.mark.parametrize(
    "network", [on("flannel", networkPolicies=False), on("gossip", networkPolicies=False)]
)
async def test_policies_can_be_turned_off(podwire_cluster: Cluster, network: str) -> None:
    cluster = podwire_cluster
    with pytest.warns(PodwireWarning, match="networkpolicies/deny: "):
        await cluster.apply(DENY)
    await until(cluster, await start_pods(cluster), is_open=True)
    assert "POD-POLICY" not in await sh(cluster, "node-1", "iptables-save")


@pytest.mark.expected_denial("networkpolicies")
@pytest.mark.podwire(nodes=2, dns=False, time="virtual")
async def test_a_first_pod_does_not_start_before_its_node_knows_the_policies(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply(DENY)
    await sh(cluster, "node-0", "kubectl delete clusterrolebinding pod-network")
    await cluster.apply(pod("web", "node-1"))
    await asyncio.sleep(20)  # of virtual time
    assert (await cluster.get("pod/web"))["status"]["phase"] == "Pending"
    assert "not yet read the NetworkPolicies" in await sh(cluster, "node-0", "kubectl get events")
    binding = "pod-network --clusterrole=view --serviceaccount=kube-system:pod-network"
    await sh(cluster, "node-0", f"kubectl create clusterrolebinding {binding}")
    assert not await connects(cluster, await start_pods(cluster))
