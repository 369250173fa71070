"""A cluster without a named network runs the one whose manifest is installed, in virtual time."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.kube.client.resource import PODS
from tests.support.cluster.network_manifests import MANIFESTS, RANGES, calico, flannel
from tests.support.cluster.operator_manifests import installation, operator

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.podwire(install_network=False, time="virtual", nodes=2, rbac=True),
]

DAEMON_SETS = {
    "flannel": ("daemonset/kube-flannel-ds", "kube-flannel"),
    "calico": ("daemonset/calico-node", "kube-system"),
}
# In virtual seconds; it covers BGP's timers and the kubelet's backoff.
TIMEOUT_S = 300
# Longer than a pod may be unready without an explanation.
A_WHILE_S = 30


async def remove(cluster: Cluster, network: str) -> None:
    name, namespace = DAEMON_SETS[network]
    await cluster.delete(name, namespace=namespace)


async def check_runs(cluster: Cluster, network: str) -> None:
    """The DNS pods have addresses of the network, and every node reaches them."""

    async def addresses() -> list[str]:
        selector = "k8s-app=kube-dns"
        found = await cluster._api.client.list(PODS, "kube-system", label_selector=selector)
        return [pod["status"].get("podIP", "0.0.0.0") for pod in found.items]

    def are_in_range(pods: list[str]) -> bool:
        return [ip_address(each) in ip_network(RANGES[network]) for each in pods] == [True, True]

    name, namespace = DAEMON_SETS[network]
    await cluster.wait(name, namespace=namespace, timeout=TIMEOUT_S)
    pods = await cluster.until(addresses, are_in_range, timeout=TIMEOUT_S)
    async with asyncio.timeout(TIMEOUT_S):
        while await cluster.diagnose():
            await asyncio.sleep(5)
    for node in cluster.nodes:
        files = await cluster.exec(node, "sh", "-c", "ls /etc/cni/net.d/*.conflist")
        assert files.stdout.split() == [f"/etc/cni/net.d/10-{network}.conflist"]
        for address in pods:
            assert (await cluster.exec(node, "ping", "-c1", address)).exit_code == 0


async def test_the_cluster_follows_each_change_of_the_manifest(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    (finding,) = await cluster.until(cluster.diagnose, timeout=TIMEOUT_S)
    assert "/kube-flannel.yml" in finding.remedy
    assert "/calico.yaml" in finding.remedy
    settings = await cluster.get("configmap/kube-proxy", namespace="kube-system")
    text = settings["data"]["config.conf"].replace('mode: ""', "mode: nftables")
    await cluster.apply(settings | {"data": {"config.conf": text}})

    for network in ("calico", "flannel", "calico"):
        await cluster.apply(MANIFESTS[network]())
        await check_runs(cluster, network)
        rules = (await cluster.exec("node-0", "nft", "list", "ruleset")).stdout
        assert f"ip saddr != {RANGES[network]}" in rules
        await remove(cluster, network)


async def test_a_second_network_waits_until_the_first_is_deleted(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel())
    await check_runs(cluster, "flannel")
    reason = "calico does not run while flannel is installed"
    with pytest.warns(UserWarning, match=reason):
        await cluster.apply(calico())
    with pytest.raises(TimeoutError, match=f"CreateContainerConfigError {reason}"):
        await cluster.wait("daemonset/calico-node", namespace="kube-system")
    (finding,) = await cluster.diagnose(notes=True)
    assert (finding.kind, finding.is_note) == ("network-idle", False)
    assert finding.remedy.startswith("Delete flannel's manifest")

    await remove(cluster, "flannel")
    await check_runs(cluster, "calico")


async def test_failed_and_added_machines_get_the_installed_network(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel())
    await check_runs(cluster, "flannel")
    await remove(cluster, "flannel")
    third = await cluster.add_node()
    async with cluster.hang("node-0"), cluster.poweroff("node-1"):
        await cluster.apply(calico())

        async def calico_nodes() -> list[str]:
            pods = (await cluster._api.client.list(PODS, label_selector="app=calico-node")).items
            return [pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"]

        await cluster.until(calico_nodes, lambda nodes: nodes == [third])
    async with cluster.poweroff("controlplane"):
        pass
    await cluster.add_node()
    await check_runs(cluster, "calico")


async def test_calicos_operator_selects_calico(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel())
    await check_runs(cluster, "flannel")
    await remove(cluster, "flannel")
    await cluster.apply(operator())
    await cluster.wait("deployment/tigera-operator", namespace="tigera-operator")
    await asyncio.sleep(A_WHILE_S)
    (finding,) = await cluster.diagnose()
    assert "Calico's operator has no Installation" in finding.cause


async def test_the_operator_works_after_calicos_manifest_has_taken_its_role_along(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    for kind in ("clusterrolebinding", "clusterrole"):
        await cluster.delete(f"{kind}/calico-node")
    await cluster.apply(operator())
    await cluster.wait("deployment/tigera-operator", namespace="tigera-operator")
    await cluster.wait("crd/installations.operator.tigera.io")
    await cluster.apply(installation({"cidr": RANGES["calico"]}))
    await cluster.wait("deployment/coredns", namespace="kube-system", timeout=TIMEOUT_S)
