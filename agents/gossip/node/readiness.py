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
# Floods are not acknowledged, so a node cannot observe the others' routes to it.  They follow
# within one pause between link reports, and the time for which each relay batches its updates.
SPREAD_S: Final = 0.25
SPREAD_EACH_NODE_S: Final = 0.01


async def until_routed(
    graph: Graph, member: Membership, routes: PodRoutes, *, is_planned: bool
) -> None:
    """Wait for the paths to the live members, but never for longer than ``MAX_WAIT_S``.

    ``is_planned`` is True in a new cluster, whose nodes have this one's record from their start.
    """

    def relays_to(name: str) -> list[str] | None:
        relays = member.path_to(name)
        return relays if routes.next_hop(name) == (relays[0] if relays else name) else None

    def is_routed() -> bool:
        live = {each.name: each for each in member.members() if each.state not in GONE}
        return has_all_paths(graph, member.own, live, relays_to)

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(MAX_WAIT_S):
            while not is_routed():  # noqa: ASYNC110 - see POLL_S
                await asyncio.sleep(POLL_S)
            if not is_planned:
                await asyncio.sleep(SPREAD_S + SPREAD_EACH_NODE_S * graph.nodes)
