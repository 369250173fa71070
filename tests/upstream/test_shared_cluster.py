"""One cluster with the real control plane, Calico and RBAC, for all tests that CI runs.

Its start takes ten seconds.  Each test uses a namespace of its own, and leaves no fault behind.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from tests.support.upstream import server_directory
from tests.upstream.scene import new_namespace, open_shop, until_delivered

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    cluster = Cluster(nodes=2, network="calico", rbac=True, kubernetes=server_directory()).start()
    yield cluster
    cluster.stop()


async def test_an_application_is_served_through_each_add_on(shared: Cluster) -> None:
    namespace = await new_namespace(shared, "shop")
    await open_shop(shared, namespace)
    for target in ("http://web", "ingress/web", "httproute/web"):
        await until_delivered(shared, target, namespace)
    assert (await shared.get("service/web", namespace=namespace))["status"]["loadBalancer"]
    assert (await shared.get("pvc/data-web-0", namespace=namespace))["status"]["phase"] == "Bound"
    # Only upstream's controllers write with service accounts, which the built-in ones do not have.
    await shared.get("serviceaccount/statefulset-controller", namespace="kube-system")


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
