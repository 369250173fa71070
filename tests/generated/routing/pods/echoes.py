"""One pod on each node, and the UDP packets of the flows between them and the nodes."""

from __future__ import annotations

import asyncio
import itertools
import socket
import struct
from typing import TYPE_CHECKING, Any

from tests.generated.routing.graph import FULL_SIZE
from tests.generated.routing.observation import name_of
from tests.generated.routing.window import INTERVAL_S, Window

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterator

    from podwire import Cluster
    from tests.generated.routing.changes import Flow
    from tests.generated.routing.graph import Graph

PORT = 7000
# The packet's number, and the size of the response's payload; 0 asks for none.
PACKET = struct.Struct("!IH")
# The bytes of a tunnel's packet that are no payload: two IP headers and that of UDP.
HEADERS = {socket.AF_INET: 48, socket.AF_INET6: 68}


async def create_pod(cluster: Cluster, name: str, node: int, **spec: Any) -> list[str]:
    """Create an idle pod on a node, and return its addresses."""
    container = {"name": "idle", "image": "busybox", "command": ["sleep", "99999"]}
    spec |= {"nodeName": name_of(node), "containers": [container]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    pod = await cluster.wait(f"pod/{name}")
    assert pod is not None
    return [each["ip"] for each in pod["status"]["podIPs"]]


class _Socket(asyncio.DatagramProtocol):
    transport: asyncio.DatagramTransport

    def __init__(self, address: str, on_arrival: Callable[[int], None]) -> None:
        self.address = address
        self.family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self.full_size = FULL_SIZE - HEADERS[self.family]
        self._on_arrival = on_arrival

    def send(self, address: str, number: int, size: int, response_size: int) -> None:
        self.transport.sendto(PACKET.pack(number, response_size).ljust(size), (address, PORT))

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        number, response_size = PACKET.unpack_from(data)
        if response_size:
            self.transport.sendto(PACKET.pack(number, 0).ljust(response_size), addr)
        else:
            self._on_arrival(number)


class Echoes:
    """Sends each flow's packets in every address family that the pods have.

    With ``to_nodes``, they also go to the target's node, from the source's pod and from its node.
    """

    def __init__(self, cluster: Cluster, graph: Graph, *, to_nodes: bool) -> None:
        self._cluster = cluster
        self._graph = graph
        self._to_nodes = to_nodes
        self._loop = asyncio.get_running_loop()
        self._pods: dict[int, list[_Socket]] = {}
        self._nodes: dict[int, list[_Socket]] = {}
        self._timers: dict[Hashable, asyncio.TimerHandle] = {}
        self._numbers = itertools.count()
        # The window and its number for each packet of a transfer that has no acknowledgment.
        self._unacknowledged: dict[int, tuple[Window, int]] = {}
        # The flow, the time and the addresses of each packet that has not arrived, or whose echo
        # has not.
        self.missing: dict[int, tuple[Flow, float, str]] = {}
        self.sent = 0

    async def start_pod(self, node: int) -> None:
        """Create a pod with sockets on a node, and one for the node's own addresses."""
        self._pods[node] = await self._open_sockets(node)
        if self._to_nodes:
            self._nodes[node] = await self._open_sockets(node, hostNetwork=True)

    async def _open_sockets(self, node: int, **spec: Any) -> list[_Socket]:
        name, sockets = f"pod-{node}-{next(self._numbers)}", []
        for address in await create_pod(self._cluster, name, node, **spec):
            protocol = _Socket(address, self._on_arrival)
            protocol.transport, _ = await self._cluster.network(name).create_datagram_endpoint(
                lambda protocol=protocol: protocol, (address, PORT), family=protocol.family
            )
            sockets.append(protocol)
        return sockets

    def _on_arrival(self, number: int) -> None:
        self.missing.pop(number, None)
        if number in self._unacknowledged:
            window, position = self._unacknowledged.pop(number)
            window.acknowledge(position)

    def stop_pod(self, node: int) -> None:
        """Close the sockets on a node; others keep sending to its addresses."""
        for each in self._pods[node] + self._nodes.get(node, []):
            each.transport.close()

    def _ends(self, flow: Flow) -> Iterator[tuple[_Socket, _Socket]]:
        yield from zip(self._pods[flow.source], self._pods[flow.target], strict=True)
        if self._to_nodes:
            for sources in (self._pods, self._nodes):
                yield from zip(sources[flow.source], self._nodes[flow.target], strict=True)

    def start_flow(self, flow: Flow) -> None:
        """Send the flow's first packet now, and then one in each interval."""
        for source, target in self._ends(flow):
            number, size = (
                next(self._numbers),
                source.full_size if flow.is_full_size else PACKET.size,
            )
            if not source.transport.is_closing():
                self.sent += 1
                ends = f"from {source.address} to {target.address}"
                self.missing[number] = flow, self._loop.time(), ends
                source.send(target.address, number, size, size if flow.is_echoed else 0)
        self._timers[flow] = self._loop.call_later(flow.interval_s, self.start_flow, flow)

    def start_transfer(self, source: int, target: int) -> None:
        """Send full-size packets, with small acknowledgments, while the graph has this transfer."""
        window, sender, receiver = Window(), self._pods[source][0], self._pods[target][0]

        def send() -> None:
            if size := self._graph.transfers.get((source, target)):
                if (position := window.next_packet(size, self._loop.time())) is not None:
                    number = next(self._numbers)
                    self._unacknowledged[number] = window, position
                    sender.send(receiver.address, number, sender.full_size, PACKET.size)
                self._timers[window] = self._loop.call_later(INTERVAL_S, send)

        send()

    def close(self) -> None:
        """Stop all flows and transfers."""
        for timer in self._timers.values():
            timer.cancel()
        for node in self._pods:
            self.stop_pod(node)
