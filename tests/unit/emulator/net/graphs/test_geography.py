"""Latencies from the coordinates of a file's nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.topology_field import with_file_read
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.exchange_formats import parse_graph

if TYPE_CHECKING:
    from pathlib import Path

# 18 degrees of the equator are 2,001.5 km.  The middle node has no coordinates.
PACIFIC = """graph [
node [ id 0 Latitude 0 Longitude 162 ] node [ id 1 ] node [ id 2 Latitude 0 Longitude -162 ]
edge [ source 0 target 1 ] edge [ source 1 target 2 ] edge [ source 0 target 2 ]
]"""


def test_light_follows_great_circles_and_a_junction_is_amid_its_neighbors() -> None:
    graph = parse_graph(PACIFIC, "lab", by_distance=True)
    delays = {link: each.delay_s for link, each in graph.impairments.items()}
    assert delays == {(0, 1): 0.010008, (1, 2): 0.010008, (0, 2): 0.020015}
    assert not parse_graph(PACIFIC, "lab").impairments


def test_a_cluster_stores_the_latencies_instead_of_its_file(tmp_path: Path) -> None:
    (tmp_path / "lab.gml").write_text(PACIFIC)
    stored = with_file_read({"file": "lab.gml", "latency": "distance"}, None, str(tmp_path))
    assert stored["latency"] == "0s"
    assert parse_graph(stored["text"], "lab") == parse_graph(PACIFIC, "lab", by_distance=True)


INVALID = {
    "need GML or GraphML": "nodes 3",
    "need nodes with a Latitude": PACIFIC.replace("Latitude", "y"),
    "node-0: expected its Latitude": PACIFIC.replace("Latitude 0", "Latitude 91"),
    "node-2: expected its Latitude": PACIFIC.replace("-162", '"west"'),
}


@pytest.mark.parametrize("error", INVALID)
def test_unusable_coordinates_are_rejected(error: str) -> None:
    with pytest.raises(UsageError, match=f"^lab: .*{error}"):
        parse_graph(INVALID[error], "lab", by_distance=True)
