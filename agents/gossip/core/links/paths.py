"""Shortest paths in a full mesh with exceptions.

Packets are forwarded hop by hop, so all nodes must agree on each path, and a stateful firewall on a
relay must see both directions.  The costs therefore make every path unique and symmetric: a link is
as bad as the worse of its ends reports it, and each relay adds a distinct power of two, which is
smaller for lower addresses.  The costs form tiers, and a path avoids the higher tiers first:

1. a link without a tunnel, or a relay that does not forward (such a path carries only gossip);
2. a suspected relay;
3. a lossy link;
4. the number of relays;
5. the relays' addresses.

This is Dijkstra's algorithm, but it never visits links one by one.  All of a relay's links of one
quality cost the same, so one step takes all nodes that the relay reaches over them.  A dense mesh
needs only a few steps.
"""

from __future__ import annotations

import enum
import heapq
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.agents.gossip.core.links.report import Report


class _Quality(enum.IntEnum):
    """The worst links that a step of the search may use."""

    CLEAN = 0
    LOSSY = 1
    NO_TUNNEL = 2


def last_hops(
    source: int,
    reports: Mapping[int, Report],
    *,
    suspected: Collection[int] = (),
    never_relays: Collection[int] = (),
) -> dict[int, int]:
    """Return the node before each reachable node on its path from ``source``, nearest first.

    ``reports`` has all nodes, including the source.
    """
    tier = 2 * len(reports)
    hop_cost = 1 << len(reports)
    lossy_cost = hop_cost * tier
    suspected_cost = lossy_cost * tier
    unusable_cost = suspected_cost * tier
    link_costs = (0, lossy_cost, unusable_cost)
    ranks = {address: rank for rank, address in enumerate(sorted(reports))}
    not_forwarding = set[int]().union(*(report.no_forwarding for report in reports.values()))

    def relay_cost(node: int) -> int:
        cost = hop_cost + (1 << ranks[node])
        if node in suspected:
            cost += suspected_cost
        if node in not_forwarding:
            cost += unusable_cost
        return cost

    found: dict[int, int] = {}
    remaining = reports.keys() - {source}
    steps = [(0, source, _Quality.CLEAN)]
    while steps and remaining:
        cost, relay, quality = heapq.heappop(steps)
        candidates = remaining - reports[relay].down
        if not candidates:
            continue
        for node in candidates:
            if _allows(reports[node], relay, quality) and _allows(reports[relay], node, quality):
                found[node] = relay
                remaining.remove(node)
                if node not in never_relays:
                    heapq.heappush(steps, (cost + relay_cost(node), node, _Quality.CLEAN))
        if quality < _Quality.NO_TUNNEL:
            worse = _Quality(quality + 1)
            heapq.heappush(steps, (cost - link_costs[quality] + link_costs[worse], relay, worse))
    return found


def first_relays(source: int, previous_nodes: Mapping[int, int]) -> dict[int, int]:
    """Return the first relay to each node that has one, from the result of ``last_hops``."""
    relays: dict[int, int] = {}
    for node, previous in previous_nodes.items():
        if previous != source:
            relays[node] = relays.get(previous, previous)
    return relays


def _allows(report: Report, peer: int, quality: _Quality) -> bool:
    """True if a report rates the link to ``peer`` as at least of this quality."""
    if peer in report.down:
        return False
    if peer in report.no_tunnel:
        return quality is _Quality.NO_TUNNEL
    return quality is not _Quality.CLEAN or peer not in report.lossy
