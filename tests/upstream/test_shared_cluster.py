"""Add-ons, faults and the Python API on the shared cluster with the real control plane."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest

from podwire import Cluster, PodwireError
from podwire.emulator.host.watched_process import has_ended
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS, Resource
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.shared_cleanup import Snapshot
from tests.support.harness import Podwire, wait_for
from tests.support.listening_sockets import check_all_sockets
from tests.upstream.scene import check_cut, new_namespace, open_shop, until_delivered
from tests.upstream.test_features import programs_of

pytestmark = pytest.mark.e2e


LEFTOVERS = """
{apiVersion: v1, kind: Service, metadata: {name: left}, spec: {ports: [{port: 80}]}}
---
{apiVersion: crd.projectcalico.org/v1, kind: NetworkSet, metadata: {name: left}, spec: {}}
---
{apiVersion: v1, kind: Node, metadata: {name: node-0, labels: {left: over}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: crumbs.left.test}
spec:
  group: left.test
  scope: Cluster
  names: {plural: crumbs, kind: Crumb}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: left.test/v1, kind: Crumb, metadata: {name: left, finalizers: [left.test/keep]}}
"""


async def test_the_cleanup_of_a_shared_cluster_reads_the_real_storage(shared: Cluster) -> None:
    snapshot = await Snapshot.take(shared)
    await shared.apply(LEFTOVERS)
    await shared.delete("clusterrolebinding/system:basic-user")
    await snapshot.restore(shared.name)
    for name in ("service/left", "networkset/left", "crd/crumbs.left.test"):
        with pytest.raises(ApiError, match=r"not found|does not exist"):
            await shared.get(name)
    assert "left" not in (await shared.get("node/node-0"))["metadata"]["labels"]
    await shared.get("clusterrolebinding/system:basic-user")


async def test_an_application_is_served_through_each_add_on(shared: Cluster) -> None:
    namespace = await new_namespace(shared, "shop")
    await open_shop(shared, namespace)
    for target in ("http://web", "ingress/web", "httproute/web"):
        await until_delivered(shared, target, namespace)
    assert (await shared.get("service/web", namespace=namespace))["status"]["loadBalancer"]
    assert (await shared.get("pvc/data-web-0", namespace=namespace))["status"]["phase"] == "Bound"
    # Only upstream's controllers write with service accounts, which the built-in ones do not have.
    await shared.get("serviceaccount/statefulset-controller", namespace="kube-system")
    await check_cut(shared, namespace)


async def test_without_etcd_a_trace_does_not_wait_for_the_api_server(shared: Cluster) -> None:
    async with shared.hang("etcd"), asyncio.timeout(20):
        assert (await shared.trace("node-0", "node-1")).delivered
        with pytest.raises(PodwireError, match="etcd"):
            await shared.trace("node-0", "service/kubernetes:443")


async def test_a_hang_stops_the_api_server_but_not_the_packets(shared: Cluster) -> None:
    namespace = await new_namespace(shared, "hang")
    await shared.apply(
        "{apiVersion: v1, kind: Pod, metadata: {name: web}, "
        "spec: {nodeName: node-1, containers: [{name: web, image: nginx}]}}",
        namespace=namespace,
    )
    pod = await shared.wait("pod/web", namespace=namespace)
    assert pod is not None
    async with shared.hang("controlplane"):
        api_server = KubeConfig.from_file(shared.kubeconfig)
        async with RestClient(api_server) as client:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.raw("GET", "/version"), 0.5)
        page = await shared.exec("node-0", "curl", "-s", pod["status"]["podIP"])
        assert "Welcome to nginx" in page.stdout
    await shared.get("pod/web", namespace=namespace)


async def test_the_api_and_calicoctl_share_calicos_objects(shared: Cluster) -> None:
    manifest = (
        "{apiVersion: crd.projectcalico.org/v1, kind: GlobalNetworkSet, metadata: {name: shared}, "
        "spec: {nets: [192.0.2.0/24]}}"
    )
    await shared.apply(manifest)
    found = await shared.exec("node-0", "calicoctl", "get", "globalnetworkset", "shared", "-oyaml")
    assert "192.0.2.0/24" in found.stdout
    await shared.exec("node-0", "calicoctl", "delete", "globalnetworkset", "shared")
    await shared.wait("globalnetworkset/shared", "delete")
    with pytest.raises(ApiError, match=r"(?i)nets.*nonsense"):
        await shared.apply(manifest.replace("192.0.2.0/24", "nonsense"))


async def test_the_webhook_rejects_what_the_built_in_server_rejects(shared: Cluster) -> None:
    pool = (
        "{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: own}, "
        "spec: {addresses: [192.0.2.9-192.0.2.1]}}"
    )
    with pytest.raises(ApiError, match=r'validationwebhook.metallb.io" denied.*after the end IP'):
        await shared.apply(pool, namespace="metallb-system")
    policy = (
        "{apiVersion: policy.networking.k8s.io/v1alpha1, kind: AdminNetworkPolicy, "
        "metadata: {name: own}, spec: {priority: 1, subject: {namespaces: {}}, "
        "egress: [{action: Deny, to: [{networks: [192.0.2.1]}]}]}}"
    )
    with pytest.raises(ApiError, match=r"networks\[0\].*Invalid CIDR"):
        await shared.apply(policy)


async def test_users_are_warned_of_what_is_not_emulated(shared: Cluster) -> None:
    metadata = {"name": "warned", "namespace": await new_namespace(shared, "warned")}
    pod = {
        "metadata": {**metadata, "annotations": {"linkerd.io/inject": "enabled"}},
        "spec": {"hostPID": True, "containers": [{"name": "web", "image": "nginx"}]},
    }
    warnings: list[str] = []
    async with RestClient(KubeConfig.from_file(shared.kubeconfig)) as client:
        client.on_warning = lambda path, text: warnings.append(text.partition(" is not")[0])
        await client.create(PODS, pod)
    assert sorted(warnings) == ["spec.hostPID", "the annotation linkerd.io/inject"]


async def test_nodes_have_metrics(shared: Cluster) -> None:
    async with RestClient(KubeConfig.from_file(shared.kubeconfig)) as client:
        nodes = Resource("metrics.k8s.io", "v1beta1", "nodes", "NodeMetrics", False)
        async with asyncio.timeout(60):
            # A kubelet needs two samples for a rate.
            while len((await client.list(nodes)).items) < len(shared.nodes):
                await asyncio.sleep(1)
        assert (await client.get(nodes, "", "node-1"))["usage"]["memory"].endswith("Ki")


@pytest.mark.root
def test_no_socket_admits_another_user(cluster: Podwire) -> None:
    found = check_all_sockets(cluster)
    # The API server, its token webhook and the extension server.
    host = cluster.status()["controlplane"]["underlay"]
    assert len([address for address in found.tcp if address[0] == host]) == 3


def test_no_program_outlives_the_supervisor(cluster: Podwire) -> None:
    """This is the last test of the shared cluster."""
    programs = programs_of(cluster).values()
    cluster.podwire("hang", "controlplane")
    os.kill(cluster.status()["supervisor"]["pid"], signal.SIGKILL)
    wait_for("no program is left", lambda: all(map(has_ended, programs)))
