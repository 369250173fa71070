"""A deleted Calico Node: its diagnosis, and its return when calico-node starts."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import pod
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

# Virtual time in which readiness probes fail, and the kubelet retries a sandbox.
SETTLED_S = 60
SETTINGS = {"network": "calico", "nodes": 2, "dns": False, "time": "virtual"}


async def delete_and_repair(cluster: Cluster) -> str:
    """Delete Calico's node-1, run the remedy, and return its command."""
    await set_scene(cluster)
    await sh(cluster, "node-0", "calicoctl delete node node-1")
    await cluster.apply(pod("late", "node-1"))
    await asyncio.sleep(SETTLED_S)
    finding, *others = await cluster.diagnose()
    assert others == []
    assert (finding.kind, finding.node) == ("calico-node-missing", "node-1")

    command = finding.remedy.partition(": ")[2].removeprefix("podwire exec node-1 -- ")
    await sh(cluster, "node-1", command)
    await asyncio.sleep(SETTLED_S)
    addresses = {(await cluster.get(f"pod/{name}"))["status"]["podIP"] for name in ("w1", "late")}
    assert len(addresses) == 2
    for address in addresses:
        await sh(cluster, "client", f"ping -c 1 {address}")
    assert await cluster.diagnose() == []
    return command


@pytest.mark.podwire(**SETTINGS, system_pods=True)
async def test_every_new_pod_registers_its_node(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    restart = await delete_and_repair(cluster)

    patch = '{"spec": {"bgp": {"ipv4Address": "192.0.2.1/24"}}}'
    await sh(cluster, "node-0", f"calicoctl patch node node-1 -p '{patch}'; {restart}")
    await asyncio.sleep(SETTLED_S)
    assert "192.0.2.1" not in await sh(cluster, "node-0", "calicoctl get node node-1 -o yaml")
    assert (await cluster.get("pod/late"))["status"]["containerStatuses"][0]["restartCount"] == 0


@pytest.mark.podwire(**SETTINGS)
async def test_without_system_pods_felix_registers_it(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await delete_and_repair(cluster)

    # That remedy would not help while Kubernetes lacks the node too.
    await sh(cluster, "node-0", "kubectl delete node node-1")
    await asyncio.sleep(SETTLED_S)
    kinds = {each.kind for each in await cluster.diagnose()}
    assert kinds & {"node-unregistered", "calico-node-missing"} == {"node-unregistered"}


@pytest.mark.podwire(**SETTINGS)
async def test_a_deleted_node_that_reboots_registers_after_its_kubelet(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    async with cluster.cut("node-1", "controlplane"):
        async with cluster.crash("node-1"):
            pass
        # The controller handles the deletion between calico-node's startup and the kubelet's.
        await sh(cluster, "node-0", "kubectl delete node node-1")
        await asyncio.sleep(5)
        assert "node-1" not in await sh(cluster, "node-0", "calicoctl get nodes")
    await asyncio.sleep(SETTLED_S)
    assert "node-1" in await sh(cluster, "node-0", "kubectl get nodes")
    assert "node-1" in await sh(cluster, "node-0", "calicoctl get nodes")
    assert await cluster.diagnose() == []


@pytest.mark.podwire(**SETTINGS | {"nodes": 1})
async def test_an_added_node_takes_its_address_from_a_removed_one(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    # A node leaves this behind if it is removed before its kubelet has registered.
    leftover = (
        "{apiVersion: projectcalico.org/v3, kind: Node, metadata: {name: old}, spec: "
        "{bgp: {ipv4Address: 172.17.4.202/22}, orchRefs: [{nodeName: old, orchestrator: k8s}]}}"
    )
    await sh(cluster, "node-0", f"echo '{leftover}' | calicoctl create -f -")
    await cluster.add_node("new")
    rows = (await sh(cluster, "node-0", "calicoctl get nodes -o wide")).splitlines()
    assert [row.split()[0] for row in rows if "172.17.4.202" in row] == ["new"]
    await asyncio.sleep(10)
    assert await cluster.diagnose() == []
