"""Counting false failures from the nodes' logs."""

from __future__ import annotations

import asyncio
import logging

from podwire.apps.compare.topology.core.false_failures import FalseFailures
from podwire.emulator.base.notices import Notices
from podwire.emulator.net.graphs.graph import Graph, full_mesh
from podwire.emulator.net.sim.world import World, simulate

# Nodes 3 to 5 have no link.
PARTITIONED = Graph(6, frozenset(full_mesh(range(3))))


def count(graph: Graph, *lines: str) -> int:
    failures = FalseFailures("member failed", graph)
    for line in lines:
        failures.add(0, line)
    return failures.count()


def test_only_declarations_about_connected_nodes_count() -> None:
    assert count(PARTITIONED, "member failed: node-1 (reported by node-4)") == 1
    assert count(PARTITIONED, "12:00:00.000 node-4 member failed: node-1") == 1
    assert count(PARTITIONED, "member failed: node-4 (reported by node-1)") == 0
    assert count(PARTITIONED, "member suspect: node-1; then the member is failed") == 0


def test_unreachable_nodes_account_for_the_unnamed_events_of_a_burst() -> None:
    assert count(PARTITIONED, "member failed: 3 more, most recent: node-5") == 0
    assert count(PARTITIONED, "member failed: 4 more, most recent: node-5") == 1


def test_every_event_of_a_rate_limited_log_counts() -> None:
    lines: list[str] = []

    async def log_burst(world: World) -> None:
        world.on_log = lambda record: lines.append(record.getMessage())
        log, notices = world.env("node-0").log, Notices()
        for number in range(1, 20):
            notices.log_event(log, "member failed", f"node-{number}", logging.INFO)
        await asyncio.sleep(2)

    simulate(log_burst)
    assert len(lines) < 19
    assert count(Graph(20, frozenset(full_mesh(range(20)))), *lines) == 19
