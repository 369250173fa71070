"""``installNetwork: false``: the user installs the pod network, in virtual time."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    DAEMONSETS,
    DEFINITIONS,
    NAMESPACES,
    NODES,
    PODS,
)
from tests.support.cluster.network_manifests import MANIFESTS, RANGES, calico, flannel

if TYPE_CHECKING:
    from podwire import Cluster, Finding

pytestmark = pytest.mark.slow

# Longer than a pod may be unready without an explanation.
A_WHILE_S = 30


def cluster_of(network: str, **fields: Any) -> pytest.MarkDecorator:
    file = {"network": {"type": network, **fields}, "installNetwork": False}
    return pytest.mark.podwire(file=file, time="virtual", nodes=2, rbac=True)


each_network = pytest.mark.parametrize(
    "network", [pytest.param(name, marks=cluster_of(name)) for name in MANIFESTS]
)


async def sh(cluster: Cluster, script: str) -> str:
    return (await cluster.exec("node-1", "sh", "-c", script)).stdout


async def readiness(cluster: Cluster, node: str = "node-1") -> dict[str, str]:
    conditions = (await cluster.get(f"node/{node}"))["status"]["conditions"]
    return next(each for each in conditions if each["type"] == "Ready")


async def dns_pods(cluster: Cluster) -> list[Any]:
    found = await cluster._api.client.list(PODS, "kube-system", label_selector="k8s-app=kube-dns")
    return found.items


async def check_works(cluster: Cluster, pod_range: str) -> None:
    """Every node is ready and reaches cluster DNS, whose pods are in the range."""
    await asyncio.sleep(A_WHILE_S)
    # BGP's timers and the kubelet's backoff may take longer.
    async with asyncio.timeout(300):
        while await cluster.diagnose(notes=True):
            await asyncio.sleep(A_WHILE_S)
    addresses = [pod["status"]["podIP"] for pod in await dns_pods(cluster)]
    assert [ip_address(each) in ip_network(pod_range) for each in addresses] == [True, True]
    for node in cluster.nodes:
        assert (await readiness(cluster, node))["status"] == "True"
        for address in addresses:
            assert (await cluster.exec(node, "ping", "-c1", address)).exit_code == 0


async def ready_pods(cluster: Cluster, daemon_set: dict[str, Any]) -> int:
    meta = daemon_set["metadata"]
    found = await cluster.get(f"daemonset/{meta['name']}", namespace=meta["namespace"])
    return found["status"]["numberReady"]


async def only_finding(cluster: Cluster) -> Finding:
    await asyncio.sleep(A_WHILE_S)
    (finding,) = await cluster.diagnose()
    return finding


@each_network
async def test_nothing_of_the_network_exists_until_its_manifest_is_applied(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    finding = await only_finding(cluster)
    assert finding.kind == "network-not-installed"
    assert "kubectl apply -f https://" in finding.remedy
    assert network in finding.remedy
    assert await cluster.diagnose(notes=True) == [finding]

    ready = await readiness(cluster)
    assert (ready["status"], ready["reason"]) == ("False", "KubeletNotReady")
    assert ready["message"].endswith("Network plugin returns error: cni plugin not initialized")
    assert [pod["status"]["phase"] for pod in await dns_pods(cluster)] == ["Pending"] * 2
    for resource in (CONFIGMAPS, DAEMONSETS, DEFINITIONS, NAMESPACES):
        found = (await cluster._api.client.list(resource)).items
        assert [each for each in found if network in each["metadata"]["name"]] == []
    devices = await sh(cluster, "ip -br link")
    assert [line.split()[0] for line in devices.splitlines()] == ["lo", "eth0"]
    assert await sh(cluster, "find /etc/cni /etc/calico /run /var/lib/calico -type f") == ""

    await cluster.apply(MANIFESTS[network]())
    await check_works(cluster, RANGES[network])
    assert network in await sh(cluster, "ls /etc/cni/net.d")


@each_network
async def test_restarts_and_new_nodes_keep_the_state_of_the_installation(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster

    async def restart_and_grow() -> str:
        for machine in ("node-1", "controlplane"):
            async with cluster.poweroff(machine):
                pass
        return await cluster.add_node()

    added = await restart_and_grow()
    assert (await only_finding(cluster)).kind == "network-not-installed"
    for node in ("node-1", added):
        assert (await readiness(cluster, node))["status"] == "False"

    await cluster.apply(MANIFESTS[network]())
    await check_works(cluster, RANGES[network])
    added = await restart_and_grow()
    assert (await readiness(cluster, added))["status"] == "True"
    await check_works(cluster, RANGES[network])


@each_network
async def test_the_other_networks_manifest_names_the_command_for_a_new_cluster(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster, (other,) = podwire_cluster, MANIFESTS.keys() - {network}
    command = f"podwire up --network {other} --no-install-network"
    with pytest.warns(UserWarning, match=command):
        await cluster.apply(MANIFESTS[other]())
    finding = await only_finding(cluster)
    assert (finding.kind, command in finding.cause) == ("network-not-installed", True)
    assert (await readiness(cluster))["status"] == "False"
    assert await ready_pods(cluster, MANIFESTS[other]()[-1]) == 0


@cluster_of("flannel")
async def test_a_manifest_in_another_namespace_is_explained(podwire_cluster: Cluster) -> None:
    place = "only as DaemonSet kube-flannel/kube-flannel-ds"
    with pytest.warns(UserWarning, match=place):
        await podwire_cluster.apply(flannel(namespace="network"))
    assert place in (await only_finding(podwire_cluster)).cause
    assert await ready_pods(podwire_cluster, flannel(namespace="network")[-1]) == 0


@cluster_of("flannel", podCIDR="10.2.0.0/16")
async def test_flannel_starts_only_with_the_range_of_the_cluster(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel(backend="host-gw"))
    await asyncio.sleep(A_WHILE_S)
    error = 'subnet "10.244.0.0/16" specified in the flannel net config doesn\'t contain "10.2.'
    assert [error in each.cause for each in await cluster.diagnose()] == [True, True]
    assert (await readiness(cluster))["status"] == "False"

    log = await sh(cluster, "kubectl -n kube-flannel logs daemonset/kube-flannel-ds")
    await sh(cluster, log.partition("pod range, 10.2.0.0/16, run: ")[2])
    await check_works(cluster, "10.2.0.0/16")
    assert "flannel.1" not in await sh(cluster, "ip link")


@cluster_of("flannel", podCIDR="192.168.0.0/16")
async def test_the_advice_adapts_the_manifest_to_the_range(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    apply, _, edits = (await only_finding(cluster)).remedy.partition(" && ")
    assert apply.endswith("/kube-flannel.yml")
    await cluster.apply(flannel())
    await sh(cluster, edits)
    await check_works(cluster, "192.168.0.0/16")


async def pod_cidrs(cluster: Cluster) -> dict[str, list[str]]:
    nodes = (await cluster._api.client.list(NODES)).items
    return {each["metadata"]["name"]: each["spec"].get("podCIDRs", []) for each in nodes}


async def flannel_subnets(cluster: Cluster, node: str) -> list[str]:
    text = (await cluster.exec(node, "grep", "SUBNET=", "/run/flannel/subnet.env")).stdout
    return [str(ip_network(line.partition("=")[2], strict=False)) for line in text.split()]


IPV4_SUBNETS = ["10.244.0.0/24", "10.244.1.0/24"]
IPV6_SUBNETS = ["fd00:10:244::/64", "fd00:10:244:1::/64"]


@pytest.mark.parametrize(
    "families",
    [
        pytest.param(
            families,
            id=name,
            marks=pytest.mark.podwire(
                time="virtual", nodes=2, install_network=False, network="flannel", ip_family=name
            ),
        )
        for name, families in (("dual", [IPV4_SUBNETS, IPV6_SUBNETS]), ("ipv6", [IPV6_SUBNETS]))
    ],
)
async def test_flannel_uses_the_subnets_that_the_nodes_had_before(
    podwire_cluster: Cluster, families: list[list[str]]
) -> None:
    cluster = podwire_cluster
    await only_finding(cluster)
    before = await pod_cidrs(cluster)
    assert {*map(tuple, before.values())} == {*zip(*families, strict=True)}

    await cluster.apply(flannel())
    await asyncio.sleep(A_WHILE_S)
    assert await cluster.diagnose() == []
    assert {node: await flannel_subnets(cluster, node) for node in before} == before
    assert await pod_cidrs(cluster) == before


@cluster_of("flannel", podCIDR="10.244.0.0/22")
async def test_a_node_without_a_pod_cidr_gets_that_of_a_deleted_node(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply(flannel())
    absent = [{"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}} for name in "ab"]
    await cluster.apply(absent)
    added = await cluster.add_node()
    await asyncio.sleep(A_WHILE_S)
    error = f'node "{added}" pod cidr not assigned'
    assert any(error in each.cause for each in await cluster.diagnose())

    released = (await pod_cidrs(cluster))["a"]
    await sh(cluster, "kubectl delete node a b")
    await check_works(cluster, "10.244.0.0/22")
    assert await flannel_subnets(cluster, added) == released


@cluster_of("flannel")
async def test_without_the_subnet_manager_flannel_picks_a_subnet(podwire_cluster: Cluster) -> None:
    cluster, manifest = podwire_cluster, flannel()
    manifest[-1]["spec"]["template"]["spec"]["containers"][0]["args"] = ["--ip-masq"]
    await cluster.apply(manifest)
    await check_works(cluster, RANGES["flannel"])
    log = await sh(cluster, "kubectl -n kube-flannel logs daemonset/kube-flannel-ds")
    assert "Picking subnet" in log
    leased = {node: await flannel_subnets(cluster, node) for node in cluster.nodes}
    assert await pod_cidrs(cluster) == leased


@cluster_of("calico")
async def test_calico_takes_any_range_from_its_manifest(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(calico(CALICO_IPV4POOL_CIDR="10.48.0.0/16"))
    await asyncio.sleep(A_WHILE_S)
    (note,) = await cluster.diagnose(notes=True)
    assert "10.48.0.0/16 is outside kube-proxy's clusterCIDR 192.168.0.0/16" in note.cause
    await sh(cluster, note.cause.partition("restart kube-proxy: ")[2])
    await check_works(cluster, "10.48.0.0/16")
    assert (await cluster.get("ippool/default-ipv4-ippool"))["spec"]["cidr"] == "10.48.0.0/16"


def calico_with_account(backend: str = "bird", **variables: str) -> list[Any]:
    config_map, definition, daemon_set = calico(backend, **variables)
    daemon_set["spec"]["template"]["spec"]["serviceAccountName"] = "calico-node"
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": daemon_set["metadata"]}
    return [account, config_map, definition, daemon_set]


@cluster_of("calico")
@pytest.mark.parametrize(("backend", "file"), [("bird", "calico"), ("vxlan", "calico-vxlan")])
async def test_a_deleted_manifest_is_applied_again(
    podwire_cluster: Cluster, backend: str, file: str
) -> None:
    cluster = podwire_cluster
    await cluster.apply(calico_with_account(backend, CALICO_IPV4POOL_VXLAN="Always"))
    await check_works(cluster, RANGES["calico"])

    async def remedy_without(*objects: str) -> str:
        await sh(cluster, f"kubectl -n kube-system delete {' '.join(objects)}")
        await asyncio.sleep(A_WHILE_S)
        return (await cluster.diagnose())[0].remedy

    assert (await remedy_without("daemonset/calico-node")).startswith("Undo that change")
    remedy = await remedy_without("serviceaccount/calico-node", "configmap/calico-config")
    assert "kubectl apply -f https://" in remedy
    assert remedy.endswith(f"/manifests/{file}.yaml")


@cluster_of("calico")
async def test_a_pool_without_bird_gets_the_manifests_vxlan_mode(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(calico_with_account(CALICO_IPV4POOL_IPIP="Always"))
    await check_works(cluster, RANGES["calico"])
    modes = {"CALICO_IPV4POOL_IPIP": "Never", "CALICO_IPV4POOL_VXLAN": "CrossSubnet"}
    await cluster.apply(calico_with_account("vxlan", **modes))
    await asyncio.sleep(A_WHILE_S)
    finding, note = await cluster.diagnose(notes=True)
    command = finding.remedy.partition(": podwire ")[2]
    assert '"vxlanMode":"CrossSubnet"' in command
    assert note.cause.endswith(command)
    await sh(cluster, command[command.index("calicoctl") :])
    await check_works(cluster, RANGES["calico"])
