"""The map draws, labels and lists detours with several relays."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.map.core.details import details
from podwire.map.core.events import EventLog
from podwire.map.core.snapshot import Snapshot
from tests.support.cluster.detours import line
from tests.support.cluster.diagnosis import evidence_of
from tests.support.map_geometry import problems, shapes_of
from tests.support.map_scenarios import Scenario

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow


def drawn(snapshot: Snapshot, selected: str = "") -> tuple[set[frozenset[str]], list[str]]:
    """Return the pairs of machines that the legs of detours join, and all labels."""
    scene = Scenario(snapshot).frame(selected=selected)["scene"]
    assert problems(scene) == []
    shapes = shapes_of(scene)

    def machine_at(point: tuple[float, float]) -> str:
        card = next(each for each in shapes.cards if each.box.inset(-1).has(point))
        return card.name.removeprefix("machine/node-")

    legs = (each.points for each in shapes.lines if {"detour", "leg"} <= set(each.name.split()))
    pairs = {frozenset((machine_at(each[0]), machine_at(each[-1]))) for each in legs}
    return pairs, [each.name for each in shapes.texts]


@pytest.mark.podwire(time="virtual", nodes=5, network="gossip", dns=False)
async def test_a_line_of_five(podwire_cluster: Cluster) -> None:
    log = EventLog()
    log.observe(Snapshot(await evidence_of(podwire_cluster)), {}, 0.0)
    async with line(podwire_cluster) as evidence:
        snapshot = Snapshot(evidence)

    pairs, labels = drawn(snapshot)
    assert pairs == set(map(frozenset, ("01", "12", "23", "34")))
    assert "node-0 – node-4 via node-1, node-2 and node-3" in labels
    assert "partitioned" not in labels

    pairs, labels = drawn(snapshot, "link/node-1/node-4")
    assert pairs == set(map(frozenset, ("12", "23", "34")))
    assert "node-1 – node-4 via node-2 and node-3" in labels

    shown = details(snapshot, "machine/node-4")
    assert shown is not None
    (table,) = (each for each in shown["tables"] if each["title"] == "Detours")
    assert table["rows"][0] == ["node-0", "node-3 → node-2 → node-1"]

    log.observe(snapshot, {}, 1.0)
    events = [each.text for each in log.newest_first()]
    assert "node-0: reaches node-2, node-3 and node-4 with node-1 as the first relay" in events

    # Two nodes that use each other as the relay have no path.
    nodes = {name: {**node, "detours": {}} for name, node in evidence.nodes.items()}
    nodes["node-0"]["detours"] = {"node-4": "node-1"}
    nodes["node-1"]["detours"] = {"node-4": "node-0"}
    assert drawn(Snapshot(evidence.with_facts(nodes=nodes)), "machine/node-0")[0] == set()


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_no_detour_leads_to_a_node_without_power(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.poweroff("node-2"):
        evidence = await evidence_of(podwire_cluster)
    nodes = {name: {**node, "detours": {}} for name, node in evidence.nodes.items()}
    nodes["node-0"]["detours"] = {"node-2": "node-1"}
    snapshot = Snapshot(evidence.with_facts(nodes=nodes))
    for selected in ("", "machine/node-0"):
        assert drawn(snapshot, selected)[0] == set()
