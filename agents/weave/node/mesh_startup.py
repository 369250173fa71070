"""The start of a large cluster after its barrier: first the mesh, then one vote on the ring.

Both waits are optimizations.  When one times out, the node continues as in a small cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import Connections

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Set

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.mesh.mesh import Mesh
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
# Connections that all nodes together open at a time.  The nodes share the host's CPUs: with more,
# replies take longer than ``Mesh.patience_s``; with fewer, a node wakes up for every packet.
MAX_OPENING: Final = 5000
# A connection stops counting as in progress after this time; its peer may be down.
OPENING_S: Final = 15.0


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
    mesh: Mesh, addresses: Mapping[int, str], connect: Callable[[str], None]
) -> None:
    """Connect to the peers, given by name, a few at a time."""
    changed, notify = asyncio.Event(), mesh.on_topology_changed
    mesh.on_topology_changed = changed.set
    remaining = iter(addresses.items())

    async def open_each() -> None:
        for name, address in remaining:
            connect(address)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(OPENING_S):
                    while not ((each := mesh.connections.get(name)) and each.is_established):
                        changed.clear()
                        await changed.wait()

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(max(1, MAX_OPENING // (mesh.size + 1))):
                group.create_task(open_each(), name="weave.opening")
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


def _is_direct(mesh: Mesh, name: int) -> bool:
    own = mesh.topology.own.name
    connection = mesh.connections.get(name)
    if connection is None or not connection.is_established:
        return False
    return own in Connections.of(mesh.topology.records[name].connections).established


async def until_first_ring(allocator: Allocator, changed: asyncio.Event, rank: int) -> None:
    """Wait for the ring without proposing one; ``rank`` is the node's place in the cluster file."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(FIRST_RING_S + rank * RANK_S):
            while not allocator.has_ring:
                changed.clear()
                await changed.wait()
