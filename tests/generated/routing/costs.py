"""The oracles for costs: networkx's best paths over the true delays, and over the true losses.

They share no code with the nodes, and read none of their measurements.
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING

import networkx as nx

from tests.generated.routing import limits
from tests.generated.routing.graph import Use, both_ways

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.generated.routing.graph import Graph, Link


def best_delivery(graph: Graph, source: int, target: int) -> float:
    """Return the share of echoes that return on the most reliable path between connected nodes."""

    def weight(one: int, other: int, _attributes: object) -> float:
        return -math.log(delivery(graph, both_ways([(one, other)])))

    links = nx.Graph(graph.links(Use.PODS))
    return math.exp(-nx.dijkstra_path_length(links, source, target, weight=weight))


def delivery(graph: Graph, links: Iterable[Link]) -> float:
    """Return the share of packets that pass all of some links."""
    return math.prod(1 - graph.loss.get(link, 0.0) for link in links)


class FastestPaths:
    """The fastest paths of a graph as it is now, over links and relays without faults."""

    def __init__(self, graph: Graph, base_round_trip_s: float = 0.0) -> None:
        """``base_round_trip_s`` is that of a link without added latency."""
        self._graph = graph
        self._base_s = base_round_trip_s
        self._links = nx.DiGraph(both_ways(graph.links(Use.PODS_WITHOUT_LOSS)))
        self._paths: dict[int, dict[int, list[int]]] = {}

    def round_trip_s(self, path: list[int]) -> float:
        """Return the time along a path and back."""
        links = itertools.pairwise(path)
        return sum(self._base_s + self._graph.round_trip_s(*link) for link in links)

    def best(self, source: int, target: int) -> list[int]:
        """Return the fastest path between two nodes that have one."""

        def weight(one: int, other: int, _attributes: object) -> float | None:
            is_dead_end = one != source and one in self._graph.not_forwarding
            return None if is_dead_end else self.round_trip_s([one, other])

        if source not in self._paths:
            self._paths[source] = nx.single_source_dijkstra_path(self._links, source, weight=weight)
        return self._paths[source][target]

    def is_fast_enough(self, path: list[int]) -> bool:
        """True if rounding and hysteresis explain by how much a path is slower than the best."""
        best = self.best(path[0], path[-1])
        rounding_s = limits.ROUNDING_EACH_LINK_S * (len(best) - 1)
        allowed_s = limits.MAX_LATENCY_STRETCH * self.round_trip_s(best) + rounding_s
        return self.round_trip_s(path) <= allowed_s
