"""The start of a large cluster after its barrier: first the mesh, then one vote on the ring.

Both waits are optimizations.  When one times out, the node continues as in a small cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import Connections
from podwire.agents.weave.core.mesh.opening import OpeningWindow
from podwire.agents.weave.node.known_nodes import peer_name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence, Set

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine
    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.mesh.mesh import Mesh
    from podwire.agents.weave.node.daemon import MeshDaemon
    from podwire.agents.weave.node.known_nodes import KnownNodes
    from podwire.emulator.net.stack.netns import NetNs

# When its topology has not changed for this long, a node opens the connections that the other ends
# should have opened.  After ``STALLED_S`` it stops waiting for them.
INBOUND_S: Final = 8.0
STALLED_S: Final = 10.0
# The limit of each wait, since a flapping connection changes the topology forever.
MAX_FORMING_S: Final = 45.0
# The time for the first node's proposal; each further node waits ``RANK_S`` longer.
FIRST_RING_S: Final = 20.0
RANK_S: Final = 0.2
# A node opens its remaining connections together when it has gained none for this long: the peers
# that it waits for may be down.
OPENING_S: Final = 15.0


async def connect_all(
    mesh: Mesh,
    daemon: MeshDaemon,
    machine: Machine,
    nodes: KnownNodes,
    others: Sequence[UnderlayEntry],
) -> None:
    """Form the mesh with the ``others`` that start together with this node."""
    opens_first, peers = nodes.addresses.opens_first, {*map(peer_name, others)}
    rank = machine.config.nodes.index(nodes.own)
    # Each node begins with its successor, so that no peer gets all connections at once.
    rotated = (*others[rank:], *others[:rank])
    outbound = {peer_name(node): node.ip for node in rotated if opens_first(nodes.address_of(node))}
    with patient_arp(machine.kernel.root, machine.nic, mesh.patience_s):
        await open_connections(mesh, outbound, daemon.connect)
    await form_mesh(mesh, peers, INBOUND_S)
    daemon.connect([node.ip for node in others])
    await form_mesh(mesh, peers, STALLED_S)


@contextlib.contextmanager
def patient_arp(ns: NetNs, nic: str, seconds: float) -> Iterator[None]:
    """Wait longer for ARP replies inside the block."""
    name = f"net.ipv4.neigh.{nic}.retrans_time_ms"
    before = ns.neigh_sysctl("retrans_time_ms", nic)
    ns.sysctl[name] = max(before, round(seconds * 1000))
    try:
        yield
    finally:
        ns.sysctl[name] = before


async def open_connections(
    mesh: Mesh, addresses: Mapping[int, str], connect: Callable[[Sequence[str]], None]
) -> None:
    """Connect to the peers, given by name, as fast as the host's CPUs allow."""
    changed, notify = asyncio.Event(), mesh.on_topology_changed
    mesh.on_topology_changed = changed.set
    clock = asyncio.get_running_loop().time
    window = OpeningWindow(addresses, nodes=mesh.size + 1, quick_s=mesh.patience_s)
    most = 0
    try:
        async with asyncio.timeout(OPENING_S) as limit:
            while not window.is_done:
                # A flapping connection is no progress.
                if len(mesh.connections) > most:
                    most = len(mesh.connections)
                    limit.reschedule(clock() + OPENING_S)
                if names := window.take(clock()):
                    connect([addresses[name] for name in names])
                elif ready := [name for name in window.opening() if _is_established(mesh, name)]:
                    window.established(ready, clock())
                else:
                    changed.clear()
                    await changed.wait()
    except TimeoutError:
        connect([*addresses.values()])
    finally:
        mesh.on_topology_changed = notify


async def form_mesh(mesh: Mesh, peers: Set[int], stalled_s: float) -> None:
    """Wait until this peer has direct routes to all ``peers``, or nothing changes for too long."""
    changed, notify = asyncio.Event(), mesh.on_topology_changed
    mesh.on_topology_changed = changed.set
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_FORMING_S):
                waiting = [*peers]
                while waiting:
                    if _is_direct(mesh, waiting[-1]):
                        waiting.pop()
                        continue
                    changed.clear()
                    async with asyncio.timeout(stalled_s):
                        await changed.wait()
    finally:
        mesh.on_topology_changed = notify


def _is_established(mesh: Mesh, name: int) -> bool:
    connection = mesh.connections.get(name)
    return connection is not None and connection.is_established


def _is_direct(mesh: Mesh, name: int) -> bool:
    own = mesh.topology.own.name
    if not _is_established(mesh, name):
        return False
    return own in Connections.of(mesh.topology.records[name].connections).established


async def until_first_ring(allocator: Allocator, changed: asyncio.Event, rank: int) -> None:
    """Wait for the ring without proposing one; ``rank`` is the node's place in the cluster file."""
    await until_ring(allocator, changed, FIRST_RING_S + rank * RANK_S)


async def until_ring(allocator: Allocator, changed: asyncio.Event, timeout_s: float) -> None:
    """Wait until a peer has sent the ring, or the timeout expires."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while not allocator.has_ring:
                changed.clear()
                await changed.wait()
