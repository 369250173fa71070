"""A Podwire cluster of processes, with one pod on each node."""

from __future__ import annotations

import contextlib
import itertools
import os
from typing import TYPE_CHECKING, Any

import podwire

if TYPE_CHECKING:
    import asyncio
    from collections.abc import AsyncIterator, Callable, Sequence

    from tests.bench.networks.routing.graphs import Graph, Link


class PodNetwork:
    """The running cluster; its cuts last until ``stack`` closes."""

    def __init__(
        self, cluster: podwire.Cluster, addresses: Sequence[str], stack: contextlib.AsyncExitStack
    ) -> None:
        self._cluster = cluster
        self._stack = stack
        self.addresses = addresses

    async def listen(
        self, node: int, port: int, factory: Callable[[], asyncio.DatagramProtocol]
    ) -> Any:
        """See ``Endpoints``."""
        network = self._cluster.network(f"echo-{node}")
        transport, _ = await network.create_datagram_endpoint(factory, (self.addresses[node], port))
        return transport

    async def read_file(self, node: int, path: str) -> str:
        """Return a file as a node sees it."""
        return (await self._cluster.exec(f"node-{node}", "cat", path)).stdout

    async def cut(self, links: Sequence[Link]) -> None:
        """Drop all packets on these links, in both directions."""
        for near, own_links in itertools.groupby(sorted(links), key=lambda link: link[0]):
            far = ",".join(f"node-{other}" for _, other in own_links)
            await self._stack.enter_async_context(self._cluster.cut(f"node-{near}", far))


@contextlib.asynccontextmanager
async def pod_network(network: str, graph: Graph) -> AsyncIterator[PodNetwork]:
    """Run a cluster with the nodes of the graph, without cuts."""
    name = f"{network}-{graph.name}-{os.getpid()}"
    cluster = podwire.Cluster(name=name, nodes=graph.nodes, network=network, dns=False)
    async with cluster, contextlib.AsyncExitStack() as stack:
        addresses = [await _start_pod(cluster, node) for node in range(graph.nodes)]
        yield PodNetwork(cluster, addresses, stack)


async def _start_pod(cluster: podwire.Cluster, node: int) -> str:
    """Start an idle pod on a node, and return its address."""
    name = f"echo-{node}"
    container = {"name": "idle", "image": "busybox", "command": ["sleep", "86400"]}
    spec = {"nodeName": f"node-{node}", "containers": [container]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    await cluster.wait(f"pod/{name}")
    return (await cluster.get(f"pod/{name}"))["status"]["podIP"]
