"""Round trips, and their ratio to those of the fastest paths."""

from __future__ import annotations

import pytest

from podwire.apps.compare.topology.core.outages import Echo
from podwire.apps.compare.topology.core.periods import periods_of
from podwire.apps.compare.topology.core.round_trips import round_trip_metrics
from podwire.apps.compare.topology.schedule import read_schedule
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.file_format import parse_topology

GRAPH = parse_topology("nodes 3\nimpair 0 1 latency=99ms", "lab")


@pytest.mark.parametrize(
    ("fault", "best_ms"),
    [
        ("{at: 5s, cut: [node-0, node-2]}", 4),
        ("{at: 1s, cut: [node-0, node-2]}", 200),
        ("{at: 1s, impair: [node-0, node-2], delay: 8ms}", 20),
        ("{at: 1s, impair: [node-0, node-2], delay: 8ms, one_way: true}", 12),
        ("{at: 1s, impair: [node-0, node-2], delay: 8ms, port: 80}", 4),
    ],
)
def test_the_best_path_is_that_of_the_moment(fault: str, best_ms: float) -> None:
    periods = periods_of(GRAPH, Impairment(), read_schedule(fault, 9).effects(GRAPH), 9)
    values = round_trip_metrics([Echo((1, 0), 2, True, 0.2)], periods, base_latency_s=0.001)
    assert values == pytest.approx({"round_trip_ms": 200, "latency_stretch": 200 / best_ms})


def test_a_best_time_of_zero_gives_no_ratio() -> None:
    periods = periods_of(GRAPH, Impairment(), (), 9)
    assert round_trip_metrics([Echo((0, 1), 2, True, 0.2)], periods, 0) == {"round_trip_ms": 200}
