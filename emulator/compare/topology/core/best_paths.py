"""The lengths of the best paths, against which routes and round trips are measured."""

from __future__ import annotations

import heapq
from collections import defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.graphs.graph import Pair


class BestPaths:
    """The shortest paths over two-way links with these lengths, computed on demand."""

    def __init__(self, lengths: Mapping[Pair, float]) -> None:
        self._neighbors: dict[int, dict[int, float]] = defaultdict(dict)
        for (one, other), length in lengths.items():
            self._neighbors[one][other] = self._neighbors[other][one] = length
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
