"""Waits until the routers of a starting cluster have exchanged their routes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.net.topology import Topology

# Routes that keep changing, or a router that does not answer, delay the start no longer than this.
MAX_WAIT_S: Final = 60.0


async def until_converged(topology: Topology, connect: Callable[[str], NodeClient]) -> None:
    """Return when all routers were idle twice in a row, with no update in between."""

    async def settled(name: str) -> int:
        try:
            async with connect(name) as router:
                return await router.until_settled()
        except PodwireError, OSError:
            return -1  # it is down

    names = [machine.name for machine in topology.machines if machine.speaks_bgp]
    counts: list[int] = []
    try:
        async with asyncio.timeout(MAX_WAIT_S):
            while counts != (counts := [*await asyncio.gather(*map(settled, names))]):
                pass
    except TimeoutError:
        return
