"""The real cluster and Podwire's, behind one interface."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire import Cluster
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import NODES
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.commands import run_in_pod
from podwire.testing.objects import Objects
from tests.generated.kubelet.real_network import RealPodNetwork

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.observed import Completed

# Both clusters have this image, so they get the same manifests.
IMAGE: Final = "busybox:1.35"


class JudgedCluster:
    """A cluster's API client and the names of its nodes."""

    def __init__(self, api: RestClient, nodes: Sequence[str]) -> None:
        self.api = api
        self.nodes = tuple(nodes)
        self._objects = Objects(api)

    async def apply(self, *objects: Object, namespace: str = "default") -> list[Object]:
        """Create or update objects, and return them as stored."""
        return await self._objects.apply(objects, namespace)

    async def exec(self, pod: str, *argv: str, namespace: str = "default") -> Completed:
        """Run a command in a pod that has one container."""
        return await run_in_pod(self.api, namespace, pod, argv)

    def network(self, pod: str) -> AsyncioNetwork:
        """Return the network of a running pod in ``default`` that sets ``POD_VARIABLE``."""
        return RealPodNetwork(pod)


class _VirtualCluster(JudgedCluster):
    """In virtual time, commands do not pass through the API server."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster._api.client, cluster.nodes)
        self._cluster = cluster

    async def exec(self, pod: str, *argv: str, namespace: str = "default") -> Completed:
        return await self._cluster.exec(pod, *argv, namespace=namespace)

    def network(self, pod: str) -> AsyncioNetwork:
        return self._cluster.network(pod)


@contextlib.asynccontextmanager
async def virtual_cluster(nodes: int) -> AsyncGenerator[JudgedCluster]:
    """Start Podwire in virtual time."""
    async with Cluster(time="virtual", nodes=nodes) as cluster:
        yield _VirtualCluster(cluster)


@contextlib.asynccontextmanager
async def real_cluster() -> AsyncGenerator[JudgedCluster]:
    """Connect to the cluster of ``tests/chart/run``, never to that of the user's kubeconfig."""
    async with RestClient(KubeConfig.from_file(f"{os.environ['LAB']}/kubeconfig")) as api:
        nodes = await api.list(NODES)
        yield JudgedCluster(api, sorted(node["metadata"]["name"] for node in nodes.items))
