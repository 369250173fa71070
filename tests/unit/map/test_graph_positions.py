"""The places of a topology's nodes on the map."""

from __future__ import annotations

import itertools
import math
import random

import pytest

from podwire.emulator.net.graphs.shapes import SHAPES, build
from podwire.map.core.scene.graph.positions import positions


@pytest.mark.parametrize("nodes", [3, 9])
@pytest.mark.parametrize("shape", SHAPES)
def test_nodes_are_inside_and_apart(shape: str, nodes: int) -> None:
    points = positions(build(shape, nodes, random.Random(0)))
    assert all(0 <= round(value, 9) <= 1 for point in points for value in point)
    assert min(itertools.starmap(math.dist, itertools.combinations(points, 2))) > 0.1


@pytest.mark.parametrize("nodes", [4, 5, 6, 12])
def test_a_ring_is_not_twisted(nodes: int) -> None:
    points = [complex(*point) for point in positions(build("ring", nodes, random.Random(0)))]
    sides = [points[node] - points[node - 1] for node in range(nodes)]
    turns_left = {(sides[node] / sides[node - 1]).imag > 0 for node in range(nodes)}
    assert len(turns_left) == 1
