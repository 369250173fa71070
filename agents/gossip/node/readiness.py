"""Delays the readiness of a node on a declared topology until it has its routes."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.declared_paths import has_all_paths
from podwire.agents.gossip.core.member import GONE

if TYPE_CHECKING:
    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.routing import PodRoutes
    from podwire.emulator.net.graphs.graph import Graph

# In a resumed cluster, nodes may be powered off and links cut, so some paths never appear.
MAX_WAIT_S: Final = 5.0
# There is no event for a path that changes behind its first relay.
POLL_S: Final = 0.02


async def until_routed(graph: Graph, member: Membership, routes: PodRoutes) -> None:
    """Wait for the paths to the live members, but never for longer than ``MAX_WAIT_S``."""

    def relays_to(name: str) -> list[str] | None:
        relays = member.path_to(name)
        return relays if routes.next_hop(name) == (relays[0] if relays else name) else None

    def live() -> list[str]:
        return [each.name for each in member.members() if each.state not in GONE]

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(MAX_WAIT_S):
            while not has_all_paths(graph, member.own.name, live(), relays_to):
                await asyncio.sleep(POLL_S)
