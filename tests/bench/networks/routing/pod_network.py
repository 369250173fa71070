"""A Podwire cluster of processes, with pods for the echoes and requests."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import podwire
from podwire.emulator.base.fault_kinds import KINDS
from tests.support.networks.request_stream import RequestStream, running_requests

if TYPE_CHECKING:
    import asyncio
    from collections.abc import AsyncIterator, Callable, Sequence

    from tests.bench.networks.routing.graphs import Graph, Link

# What IP in IP and VXLAN add to a frame.
_TUNNEL_BYTES: Final = {"gossip": 20, "babel.py": 20, "weave": 50}


class PodNetwork:
    """The running cluster.  ``nodes`` have a pod each, and are referred to by their positions."""

    def __init__(
        self, cluster: podwire.Cluster, nodes: Sequence[int], addresses: Sequence[str]
    ) -> None:
        self._cluster = cluster
        self._nodes = nodes
        self._cuts: list[Any] = []
        self.addresses = addresses
        self.tunnel_bytes = _TUNNEL_BYTES[cluster._machines.initial_status["network"]]

    async def listen(
        self, node: int, port: int, factory: Callable[[], asyncio.DatagramProtocol]
    ) -> Any:
        """See ``Endpoints``."""
        network = self._cluster.network(self._pod(node))
        transport, _ = await network.create_datagram_endpoint(factory, (self.addresses[node], port))
        return transport

    def requests(
        self, client: int, server: int
    ) -> contextlib.AbstractAsyncContextManager[RequestStream]:
        """Send TCP requests between the pods of two nodes for the duration of a block."""
        return running_requests(self._cluster, self._pod(client), self._pod(server))

    async def tunneled_bytes(self, node: int) -> int:
        """Return the bytes that a node's pod has sent, including the tunnel's headers."""
        files = [f"/sys/class/net/eth0/statistics/tx_{unit}" for unit in ("bytes", "packets")]
        output = (await self._cluster.exec(self._pod(node), "cat", *files)).stdout
        size, packets = map(int, output.split())
        return size + packets * self.tunnel_bytes

    async def next_hops(self, node: int) -> dict[int, int]:
        """Return a node's next hop to each other node's pod, if it has a route."""
        names = [self._name(each) for each in range(len(self._nodes))]
        nodes = self._cluster._machines.initial_status["nodes"]
        positions = {each["ip"]: names.index(each["name"]) for each in nodes}
        routes = (await self._cluster.exec(self._name(node), "ip", "route")).stdout
        return {
            destination: positions[gateway]
            for subnet, gateway in re.findall(r"^(\S+/\d+) via (\S+)", routes, re.MULTILINE)
            for destination, address in enumerate(self.addresses)
            if ip_address(address) in ip_network(subnet)
        }

    async def read_file(self, node: int, path: str) -> str:
        """Return a file as a node sees it."""
        return (await self._cluster.exec(self._name(node), "cat", path)).stdout

    async def cut(self, links: Sequence[Link]) -> None:
        """Drop all packets on these links, in both directions.

        They fail in one step; ``Cluster.cut`` would need a call for each node.
        """
        injector, faults = await self._cluster._injector(), []
        for near, own_links in itertools.groupby(sorted(links), key=lambda link: link[0]):
            far = ",".join(self._name(other) for _, other in own_links)
            faults += await injector.plan(KINDS["cut"], self._name(near), far)
        await injector.add(faults)
        self._cuts += faults

    def crash(self, node: int) -> contextlib.AbstractAsyncContextManager[None]:
        """Kill a node for the duration of a block."""
        return self._cluster.crash(self._name(node), may_miss=True)

    async def heal(self) -> None:
        """Repair all links."""
        injector = await self._cluster._injector()
        await injector.heal(self._cuts)
        self._cuts = []

    def _pod(self, node: int) -> str:
        return f"echo-{self._nodes[node]}"

    def _name(self, node: int) -> str:
        return f"node-{self._nodes[node]}"


@contextlib.asynccontextmanager
async def pod_network(
    network: str, graph: Graph, topology: str | None = None, **settings: float
) -> AsyncIterator[PodNetwork]:
    """Run a cluster with the nodes of the graph, without cuts; by default a full mesh."""
    name = f"{Path(network).stem}-{graph.name}-{os.getpid()}"
    file = {"network": settings} if settings else None
    cluster = podwire.Cluster(
        file, name=name, nodes=graph.nodes, network=network, topology=topology, dns=False
    )
    async with cluster:
        yield await start_pods(cluster, range(graph.nodes))


async def start_pods(cluster: podwire.Cluster, nodes: Sequence[int]) -> PodNetwork:
    """Start a pod on each of these nodes."""
    return PodNetwork(cluster, nodes, [await _start_pod(cluster, node) for node in nodes])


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
