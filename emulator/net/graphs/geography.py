"""Derives the latencies of links from the coordinates of their nodes."""

from __future__ import annotations

import math
from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.graph import link_between

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.emulator.net.graphs.graph import Graph, Pair

EARTH_RADIUS_KM: Final = 6371
# Light in fiber has two thirds of its speed in a vacuum.
FIBER_KM_PER_S: Final = 200_000

# A point on the unit sphere.  Unlike longitudes, these can be averaged across the date line.
_Point = tuple[float, ...]


def latencies_s(graph: Graph, attributes: Sequence[Mapping[str, Any]]) -> dict[Pair, float]:
    """Return each link's one-way time along a great circle; raises UsageError.

    ``attributes`` are those of the nodes, in their order.
    """
    points = {
        node: _point(graph.name_of(node), each["Latitude"], each["Longitude"])
        for node, each in enumerate(attributes)
        if "Latitude" in each and "Longitude" in each
    }
    if len(points) < 2:
        raise UsageError(
            "latencies by distance need nodes with a Latitude and a Longitude; give a time instead"
        )
    links = sorted(link_between(*ends) for ends in graph.links | graph.one_way)
    while estimated := _amid_neighbors(points, links):
        points |= estimated
    return {
        (one, other): round(_distance_km(points[one], points[other]) / FIBER_KM_PER_S, 6)
        for one, other in links
        if one in points
    }


def _point(name: str, latitude: Any, longitude: Any) -> _Point:
    try:
        north, east = math.radians(float(latitude)), math.radians(float(longitude))
    except ValueError, TypeError, OverflowError:
        north = east = math.nan
    if not (abs(north) <= math.pi / 2 and abs(east) <= math.tau):
        raise UsageError(f"{name}: expected its Latitude and Longitude in degrees, such as 52.5")
    return math.cos(north) * math.cos(east), math.cos(north) * math.sin(east), math.sin(north)


def _amid_neighbors(points: Mapping[int, _Point], links: Collection[Pair]) -> dict[int, _Point]:
    """Locate the nodes next to the known ones; the Topology Zoo's junctions have no coordinates."""
    around: dict[int, list[_Point]] = defaultdict(list)
    for link in links:
        for node, neighbor in (link, link[::-1]):
            if node not in points and neighbor in points:
                around[node].append(points[neighbor])
    return {node: _center(neighbors) for node, neighbors in around.items()}


def _center(points: Sequence[_Point]) -> _Point:
    total = [math.fsum(axis) for axis in zip(*points, strict=True)]
    length = math.hypot(*total)
    return tuple(axis / length for axis in total) if length else points[0]


def _distance_km(one: _Point, other: _Point) -> float:
    return 2 * EARTH_RADIUS_KM * math.asin(min(1.0, math.dist(one, other) / 2))
