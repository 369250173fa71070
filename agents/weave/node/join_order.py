"""Lets nodes join in the order of the cluster file, so that their addresses are reproducible.

``changed`` is set whenever the ring or the topology changes.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Set

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.mesh.mesh import Mesh

# How long a node waits for those before it in the cluster file.
JOIN_WAIT_S: Final = 30.0


async def wait_for_predecessors(
    before: Set[int], mesh: Mesh, allocator: Allocator, changed: asyncio.Event
) -> bool:
    """Wait until the peers in ``before`` have addresses and are reachable; False on a timeout."""
    routes = mesh.routes
    try:
        async with asyncio.timeout(JOIN_WAIT_S) as limit:
            owners = 0
            # A donor that has not yet heard of its range would deny the request.
            # The ring can arrive before the topology.  A request that cannot be sent to the
            # chosen donor would go to another one, and the addresses would depend on timing.
            while not before <= allocator.ring.users() & {*routes.gossip_unicast}:
                if (count := len(allocator.ring.peers())) > owners:
                    owners = count
                    limit.reschedule(asyncio.get_running_loop().time() + JOIN_WAIT_S)
                changed.clear()
                await changed.wait()
    except TimeoutError:
        return False
    return True


async def send_ring_to_successor(
    successor: int, allocator: Allocator, flush: Callable[[], None], changed: asyncio.Event
) -> None:
    """Send the ring to the next node until it has addresses.

    A broadcast misses peers while the topology changes, and is repeated only after 30 s.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(JOIN_WAIT_S):
            while successor not in allocator.ring.peers():
                allocator.send_ring(successor)
                flush()
                changed.clear()
                await changed.wait()
