"""The buttons of the map stand for commands that the cluster accepts."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.faults.planner import Planner
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.emulator.net.faults import Impairment
from podwire.map.core import actions

if TYPE_CHECKING:
    from podwire.emulator.net.topology import Topology

LINE = "{network: gossip, nodes: 4, topology: line}"


def planner_of(topology: Topology) -> Planner:
    """Return what ``podwire cut`` checks its names with.  Machines need no store and no API."""

    def entries(*kinds: Any) -> list[dict[str, str]]:
        return [
            {"name": each.name, "ip": "", "state": "running"} for each in topology.of_kind(*kinds)
        ]

    status: Any = {each["name"]: each for each in entries("server")}
    status |= {"nodes": entries("node"), "routers": entries("router")}
    status |= {"clients": entries("client"), "topology": topology.to_json()}
    unused: Any = None
    return Planner(status, unused, unused)


def cuts_in(offered: list[actions.Json]) -> list[list[str]]:
    return [each["request"]["targets"] for each in offered if each["request"]["verb"] == "cut"]


@pytest.mark.parametrize(
    "cluster_file",
    [
        "{nodes: 2, controlTraffic: emulated}",
        LINE,
        "{network: calico, racks: 2, nodes: 4, clients: 1}",
    ],
    ids=["flat", "line", "racks"],
)
async def test_every_offered_cut_is_accepted(cluster_file: str) -> None:
    topology = default_topology(load_spec(cluster_file))
    offered = []
    for name in topology.by_name:
        offered += actions.machine_actions(name, topology)
    for one, other in itertools.combinations(topology.by_name, 2):
        offered += actions.link_actions(one, other, topology)
    for segment in topology.ports:
        offered += actions.segment_actions(segment, topology)
    assert ["node-0", "node-1"] in cuts_in(offered)
    planner = planner_of(topology)
    for near, *far in cuts_in(offered):
        await planner.plan_link(near, far[0] if far else None, Impairment(loss=100))


def test_a_node_offers_partitions_only_from_its_neighbors() -> None:
    offered = actions.machine_actions("node-2", default_topology(load_spec(LINE)))
    assert cuts_in(offered) == [["node-2"], ["node-2", "node-1"], ["node-2", "node-3"]]
