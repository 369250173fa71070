"""The scheduler and the workload controllers react to changes of other objects."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.kube.client.meta import controller_of, uid_of
from podwire.emulator.kube.client.resource import (
    DAEMONSETS,
    NAMESPACES,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    STATEFULSETS,
)
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.kube.client.rest import RestClient

Object = dict[str, Any]
HOST = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
# Virtual seconds; longer than the scheduler's backoff, and far shorter than its periodic retry.
SETTLE_S = 12


def template(app: str, image: str = "nginx", host_port: int = 0, **spec: Any) -> Object:
    container = {
        "name": "c",
        "image": image,
        "ports": [{"containerPort": 80, "hostPort": host_port}],
    }
    return {"metadata": {"labels": {"app": app}}, "spec": {"containers": [container], **spec}}


async def create_pod(api: RestClient, name: str, **spec: Any) -> None:
    pod = template(name.partition("-")[0], **spec)
    pod["metadata"] |= {"name": name, "namespace": "default"}
    await api.create(PODS, {"apiVersion": "v1", "kind": "Pod", **pod})


def workload(kind: str, app: str, **spec: Any) -> Object:
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": app, "namespace": "default"},
        "spec": {"selector": {"matchLabels": {"app": app}}, "template": template(app), **spec},
    }


async def node_later(api: RestClient, name: str) -> str | None:
    await asyncio.sleep(SETTLE_S)
    node: str | None = (await api.get(PODS, "default", name))["spec"].get("nodeName")
    return node


async def check_labels_release_pods(api: RestClient) -> None:
    await create_pod(api, "db", nodeName="node-1")
    term = {"topologyKey": HOST, "labelSelector": {"matchLabels": {"app": "db"}}}
    in_team = term | {"namespaceSelector": {"matchLabels": {"team": "x"}}}
    await create_pod(api, "near", affinity={"podAffinity": {REQUIRED: [in_team]}})
    assert await node_later(api, "near") is None
    await api.patch(NAMESPACES, "", "default", {"metadata": {"labels": {"team": "x"}}})
    assert await node_later(api, "near") == "node-1"

    away = {"podAntiAffinity": {REQUIRED: [term]}}
    await create_pod(api, "far", affinity=away, nodeSelector={HOST: "node-1"})
    assert await node_later(api, "far") is None
    await api.patch(PODS, "default", "db", {"metadata": {"labels": {"app": "retired"}}})
    assert await node_later(api, "far") == "node-1"


async def check_terminating_pods_are_not_spread(api: RestClient) -> None:
    await create_pod(api, "web-old", nodeName="node-0")
    await api.patch(PODS, "default", "web-old", {"metadata": {"finalizers": ["example.com/keep"]}})
    await api.delete(PODS, "default", "web-old")
    constraint = {
        "topologyKey": HOST,
        "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule",
        "nodeAffinityPolicy": "Ignore",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    for name in ("web-1", "web-2"):
        spec = {"topologySpreadConstraints": [constraint], "nodeSelector": {HOST: "node-0"}}
        await create_pod(api, name, **spec)
    assert (await node_later(api, "web-1"), await node_later(api, "web-2")) == ("node-0", None)


async def check_surge(api: RestClient) -> None:
    async def updated_later(image: str, host_port: int) -> int:
        patch = {"spec": {"template": template("edge", image, host_port)}}
        await api.patch(DAEMONSETS, "default", "edge", patch)
        await asyncio.sleep(2 * SETTLE_S)
        status = (await api.get(DAEMONSETS, "default", "edge"))["status"]
        assert status["numberAvailable"] == 2
        return int(status.get("updatedNumberScheduled", 0))

    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    edge = workload("DaemonSet", "edge", updateStrategy=strategy, minReadySeconds=3)
    await api.create(DAEMONSETS, edge)
    await asyncio.sleep(SETTLE_S)
    assert await updated_later("nginx:1.25", 8080) == 2
    # The old pod occupies the port that its successor needs.
    assert await updated_later("nginx:1.26", 8080) == 0


async def check_claims_of_a_stateful_set(api: RestClient) -> None:
    async def claim_later() -> Object:
        await asyncio.sleep(SETTLE_S)
        return await api.get(PERSISTENTVOLUMECLAIMS, "default", "data-store-0")

    size = {"requests": {"storage": "1Gi"}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": size, "storageClassName": "missing"}
    claims = [{"metadata": {"name": "data"}, "spec": spec}]
    await api.create(STATEFULSETS, workload("StatefulSet", "store", volumeClaimTemplates=claims))
    first = await claim_later()
    policy = {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    await api.patch(STATEFULSETS, "default", "store", {"spec": policy})
    assert (controller_of(await claim_later()) or {}).get("name") == "store"
    await api.delete(PERSISTENTVOLUMECLAIMS, "default", "data-store-0")
    assert uid_of(await claim_later()) != uid_of(first)


async def check_recreated_workloads_adopt_their_pods_and_history(api: RestClient) -> None:
    for resource, name in ((DAEMONSETS, "edge"), (STATEFULSETS, "store")):
        spec = (await api.get(resource, "default", name))["spec"]
        pods = await api.list(PODS, label_selector=f"app={name}")
        await api.delete(resource, "default", name, propagation_policy="Orphan")
        await asyncio.sleep(1)
        await api.create(resource, workload(resource.kind, name, **spec))
        await asyncio.sleep(1)
        assert (await api.get(resource, "default", name))["status"]["observedGeneration"] == 1
        adopted = await api.list(PODS, label_selector=f"app={name}")
        assert [*map(uid_of, adopted.items)] == [*map(uid_of, pods.items)]


def test_pods_are_placed_and_replaced_as_other_objects_change(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        cluster = await VirtualCluster.start(world, load_spec(None, nodes=2, dns=False), tmp_path)
        async with cluster.make_client() as api:
            await check_labels_release_pods(api)
            await check_terminating_pods_are_not_spread(api)
            await check_surge(api)
            await check_claims_of_a_stateful_set(api)
            await check_recreated_workloads_adopt_their_pods_and_history(api)

    simulate(scenario)
