"""The objects that come with a pod network give way to the user's own."""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.calico.resources.crds import definition
from podwire.emulator.kube.apimachinery.patch.lastapplied import ANNOTATION as LAST_APPLIED
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    CLUSTERROLES,
    CONFIGMAPS,
    DAEMONSETS,
    DEFINITIONS,
    NAMESPACES,
    PODS,
    SERVICEACCOUNTS,
)

if TYPE_CHECKING:
    from podwire import Cluster
    from podwire.emulator.kube.client.resource import Resource

pytestmark = pytest.mark.slow
SYSTEM = "kube-system"
DATA = {"calico_backend": "bird", "typha_service_name": "none", "veth_mtu": "1400"}


def cluster_of(network: str = "calico", **options: Any) -> pytest.MarkDecorator:
    return pytest.mark.podwire(
        time="virtual", nodes=1, dns=False, network=network, system_pods=True, **options
    )


def manifest(resource: Resource, name: str, **fields: Any) -> dict[str, Any]:
    metadata = {"name": name, **({"namespace": SYSTEM} if resource.namespaced else {})}
    return {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": metadata,
    } | fields


def daemon_set(label: str = "k8s-app") -> dict[str, Any]:
    labels = {label: "calico-node"}
    pod = {"hostNetwork": True, "containers": [{"name": "calico-node", "image": "calico/node"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return manifest(DAEMONSETS, "calico-node", spec=spec)


async def container(cluster: Cluster) -> Any:
    found = await cluster.get("daemonset/calico-node", namespace=SYSTEM)
    return found["spec"]["template"]["spec"]["containers"][0]


async def assert_exists(cluster: Cluster, resource: Resource, obj: Any) -> None:
    with pytest.raises(ApiError, match="already exists"):
        await cluster._api.client.create(resource, obj)


async def apply_client_side(cluster: Cluster, resource: Resource, obj: Any) -> Any:
    """Send kubectl's patch for an object that it has not applied before."""
    patch = obj | {"metadata": {"annotations": {LAST_APPLIED: json.dumps(obj)}}}
    name = obj["metadata"]["name"]
    return await cluster._api.client.patch(resource, SYSTEM, name, patch, "strategic")


async def apply_server_side(
    cluster: Cluster, resource: Resource, obj: Any, *, force: bool = False
) -> Any:
    name = obj["metadata"]["name"]
    return await cluster._api.client.patch(resource, SYSTEM, name, obj, "apply", force=force)


APPLY = pytest.mark.parametrize("apply", [apply_client_side, apply_server_side])


@cluster_of(rbac=True)
async def test_each_object_can_be_created_once(podwire_cluster: Cluster) -> None:
    cluster, client = podwire_cluster, podwire_cluster._api.client
    pool = await cluster.get("ippool/default-ipv4-ippool")
    for resource, obj in (
        (DEFINITIONS, definition("IPPool", "ippools")),
        (SERVICEACCOUNTS, manifest(SERVICEACCOUNTS, "calico-node")),
        (CLUSTERROLES, manifest(CLUSTERROLES, "calico-node", rules=[])),
        (CONFIGMAPS, manifest(CONFIGMAPS, "calico-config", data={"veth_mtu": "0"})),
        (DAEMONSETS, daemon_set()),
    ):
        created = await client.create(resource, obj)
        assert created.get("data") == obj.get("data")
        assert "labels" not in created["metadata"]
        await assert_exists(cluster, resource, obj)
    assert "command" not in await container(cluster)
    assert await cluster.get("ippool/default-ipv4-ippool") == pool
    await assert_exists(cluster, CONFIGMAPS, manifest(CONFIGMAPS, "kube-proxy"))


@cluster_of(rbac=True)
async def test_pods_are_annotated_with_upstreams_permissions(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    rules = [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "watch"]},
        {"apiGroups": [""], "resources": ["pods/status"], "verbs": ["patch"]},
    ]
    await cluster.apply(manifest(CLUSTERROLES, "calico-node", rules=rules))
    await cluster.apply(
        manifest(PODS, "web", spec={"containers": [{"name": "a", "image": "nginx"}]})
    )
    await cluster.wait("pod/web", namespace=SYSTEM)
    pod = await cluster.get("pod/web", namespace=SYSTEM)
    address = pod["metadata"]["annotations"]["cni.projectcalico.org/podIP"]
    assert address == f"{pod['status']['podIP']}/32"


@cluster_of("flannel")
async def test_an_object_that_the_user_has_created_again_is_theirs(
    podwire_cluster: Cluster,
) -> None:
    cluster, client = podwire_cluster, podwire_cluster._api.client
    await client.create(NAMESPACES, manifest(NAMESPACES, "kube-flannel"))
    account = {"metadata": {"name": "flannel", "namespace": "kube-flannel"}}
    await client.delete(SERVICEACCOUNTS, "kube-flannel", "flannel")
    await client.create(SERVICEACCOUNTS, account)
    await assert_exists(cluster, SERVICEACCOUNTS, account)


@cluster_of()
async def test_an_edited_object_does_not_give_way(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster._api.client.patch(
        DAEMONSETS, SYSTEM, "calico-node", {"metadata": {"labels": None}}
    )
    await assert_exists(cluster, DAEMONSETS, daemon_set())


@cluster_of()
async def test_a_daemon_set_may_have_another_selector(podwire_cluster: Cluster) -> None:
    cluster, client = podwire_cluster, podwire_cluster._api.client
    before = await client.get(DAEMONSETS, SYSTEM, "calico-node")
    for label in ("k8s-app", "app"):
        answer = await client.raw(
            "POST",
            DAEMONSETS.path(SYSTEM) + "?dryRun=All",
            body=json.dumps(daemon_set(label)).encode(),
            headers={"Content-Type": "application/json"},
        )
        assert answer.status == 201
        assert await client.get(DAEMONSETS, SYSTEM, "calico-node") == before

    created = await client.create(DAEMONSETS, daemon_set("app"))
    assert created["spec"]["selector"] == {"matchLabels": {"app": "calico-node"}}
    await cluster.wait("daemonset/calico-node", namespace=SYSTEM)
    assert await cluster.diagnose() == []


@APPLY
@cluster_of()
async def test_an_applied_manifest_keeps_no_supplied_field(
    podwire_cluster: Cluster, apply: Any
) -> None:
    cluster = podwire_cluster
    config = await apply(cluster, CONFIGMAPS, manifest(CONFIGMAPS, "calico-config", data=DATA))
    assert (config["data"], config["metadata"].get("labels")) == (DATA, None)
    await apply(cluster, DAEMONSETS, daemon_set())
    assert not {"command", "env", "readinessProbe"} & {*await container(cluster)}
    await assert_exists(cluster, DAEMONSETS, daemon_set())


@APPLY
@cluster_of()
async def test_a_partial_manifest_is_an_edit(podwire_cluster: Cluster, apply: Any) -> None:
    cluster, before = podwire_cluster, await container(podwire_cluster)
    partial = manifest(CONFIGMAPS, "calico-config", data={"veth_mtu": "1400"})
    if apply is apply_server_side:
        with pytest.raises(ApiError, match=r'"before-first-apply" using v1: \.data\.veth_mtu'):
            await apply(cluster, CONFIGMAPS, partial)
        apply = functools.partial(apply, force=True)
    assert (await apply(cluster, CONFIGMAPS, partial))["data"] == DATA
    spec = {"template": {"spec": {"hostNetwork": True, "nodeSelector": {"a": "b"}}}}
    edited = await apply(cluster, DAEMONSETS, manifest(DAEMONSETS, "calico-node", spec=spec))
    assert edited["spec"]["template"]["spec"]["nodeSelector"] == {"a": "b"}
    assert await container(cluster) == before
