"""The lengths of the best paths, against which routes and round trips are measured."""

from __future__ import annotations

import heapq
from collections import defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.graphs.graph import Graph


class BestPaths:
    """The shortest paths over a graph's two-way links, computed on demand."""

    def __init__(self, graph: Graph, length: Callable[[int, int], float]) -> None:
        """``length`` returns that of a link, from its first argument to its second."""
        self._neighbors: dict[int, dict[int, float]] = defaultdict(dict)
        for one, other in graph.links:
            self._neighbors[one][other] = length(one, other)
            self._neighbors[other][one] = length(other, one)
        self._by_source: dict[int, dict[int, float]] = {}

    def length(self, source: int, destination: int) -> float:
        """Return the length of a shortest path between two connected nodes."""
        if source not in self._by_source:
            self._by_source[source] = self._dijkstra(source)
        return self._by_source[source][destination]

    def _dijkstra(self, source: int) -> dict[int, float]:
        found: dict[int, float] = {}
        queue = [(0.0, source)]
        while queue:
            total, node = heapq.heappop(queue)
            if node not in found:
                found[node] = total
                for neighbor, length in self._neighbors[node].items():
                    heapq.heappush(queue, (total + length, neighbor))
        return found
