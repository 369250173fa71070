"""``installNetwork: false``: the user installs the pod network, in virtual time."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import PODS
from tests.support.cluster.network_manifests import MANIFESTS

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

RANGES = {"flannel": "10.244.0.0/16", "calico": "192.168.0.0/16"}


def cluster_of(network: str, **options: Any) -> pytest.MarkDecorator:
    return pytest.mark.podwire(
        time="virtual", nodes=2, network=network, install_network=False, rbac=True, **options
    )


each_network = pytest.mark.parametrize(
    "network", [pytest.param(name, marks=cluster_of(name)) for name in MANIFESTS]
)


async def readiness(cluster: Cluster, node: str = "node-1") -> dict[str, str]:
    conditions = (await cluster.get(f"node/{node}"))["status"]["conditions"]
    return next(each for each in conditions if each["type"] == "Ready")


async def dns_pods(cluster: Cluster) -> list[Any]:
    found = await cluster._api.client.list(PODS, "kube-system", label_selector="k8s-app=kube-dns")
    return found.items


async def dns_addresses(cluster: Cluster) -> list[str]:
    await cluster.wait("deployment/coredns", namespace="kube-system")
    return [pod["status"]["podIP"] for pod in await dns_pods(cluster)]


@each_network
async def test_nodes_are_not_ready_until_the_manifest_is_applied(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    before = await readiness(cluster)
    assert (before["status"], before["reason"]) == ("False", "KubeletNotReady")
    assert before["message"].endswith("Network plugin returns error: cni plugin not initialized")
    await asyncio.sleep(5)
    assert [pod["status"]["phase"] for pod in await dns_pods(cluster)] == ["Pending"] * 2

    await cluster.apply(MANIFESTS[network]())

    for node in cluster.nodes:
        await cluster.wait(f"node/{node}")
    for address in await dns_addresses(cluster):
        assert ip_address(address) in ip_network(RANGES[network])
        for node in cluster.nodes:
            assert (await cluster.exec(node, "ping", "-c1", address)).exit_code == 0
