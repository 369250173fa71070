"""Places a graph's nodes so that their distances resemble their hop counts.

The method is stress majorization.  networkx has such layouts too, but they need NumPy and SciPy.
Points are complex numbers.
"""

from __future__ import annotations

import cmath
import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.graphs.graph import Graph, link_between

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.map.core.scene.geometry import Point

# A round visits all pairs of nodes, so large graphs get fewer: in all, under a second of CPU time.
_MAX_ROUNDS: Final = 200
_MAX_VISITS: Final = 1_000_000
# The least height, as a share of the width, that is stretched to the panel's.  A line stays flat.
_MIN_ASPECT: Final = 0.25


@functools.lru_cache(maxsize=4)
def positions(graph: Graph) -> Sequence[Point]:
    """Return each node's place in the unit square; the graph's long axis is horizontal."""
    hops = _hops(graph)
    points = _first_guess(hops)
    for _ in range(min(_MAX_ROUNDS, _MAX_VISITS // graph.nodes**2)):
        for node, distances in enumerate(hops):
            points[node] = _improved(points[node], points, distances)
    center = sum(points) / len(points)
    long_axis = cmath.phase(sum((point - center) ** 2 for point in points)) / 2
    points = [(point - center) * cmath.rect(1, -long_axis) for point in points]
    xs, ys = [point.real for point in points], [point.imag for point in points]
    left, width = min(xs), max(xs) - min(xs)
    middle, height = (min(ys) + max(ys)) / 2, max(max(ys) - min(ys), _MIN_ASPECT * width)
    return [((point.real - left) / width, 0.5 + (point.imag - middle) / height) for point in points]


def _hops(graph: Graph) -> list[list[int]]:
    """Return the distances over all links; separate parts are about half a diameter apart."""
    both_ways = Graph(graph.nodes, graph.links | {link_between(*ends) for ends in graph.one_way})
    apart = both_ways.diameter // 2 + 2
    return [[row.get(node, apart) for node in range(graph.nodes)] for row in both_ways.distances]


def _first_guess(hops: Sequence[Sequence[int]]) -> list[complex]:
    """Place the nodes by their distances from four outer ones, which avoids most twists."""
    nodes = range(len(hops))
    east = max(hops, key=lambda row: row[0])
    west = hops[east.index(max(east))]
    north = hops[max(nodes, key=lambda node: min(east[node], west[node]))]
    south = hops[max(nodes, key=lambda node: min(east[node], west[node]) + north[node])]
    # The last term separates the nodes that have the same distances.
    return [
        complex(west[node] - east[node], north[node] - south[node]) / 2 + cmath.rect(0.1, node)
        for node in nodes
    ]


def _improved(point: complex, others: Sequence[complex], distances: Sequence[int]) -> complex:
    """Return the mean of the places at the right distance from each node; near ones weigh more."""
    total, weights = 0j, 0.0
    for other, distance in zip(others, distances, strict=True):
        if offset := point - other:
            weight = 1 / distance**2
            total += weight * (other + distance * offset / abs(offset))
            weights += weight
    return total / weights
