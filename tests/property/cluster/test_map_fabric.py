"""The map's picture of clusters with racks, or with any routers and links."""

from __future__ import annotations

import itertools
import json
import math
from dataclasses import replace
from typing import Any
from xml.etree import ElementTree as ET

from hypothesis import example, given, settings
from hypothesis import strategies as st

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.map.core.details import details
from podwire.map.core.scene import draw, layout
from podwire.map.core.scene.markup import markup
from podwire.map.core.snapshot import LAYERS, Flow, NicLoad, Size, Snapshot, View, key
from tests.support.effort import examples
from tests.support.map_geometry import distance_to, problems, shapes_of
from tests.support.map_sizes import sizes

ALL = View(layers=frozenset(LAYERS))
CHAIN = {
    "nodes": 3,
    "routers": ["r1", "r2", {"name": "r3", "bgp": False}],
    "links": [
        ["node-0", "node-1", "r1"],
        ["node-2", "r3"],
        {"ends": ["r1", "r2"], "delay": "20ms", "rate": "100mbit", "mtu": 1400},
        ["r2", "r3"],
    ],
}


def cluster(fields: dict[str, Any]) -> Snapshot:
    """A healthy cluster in which the last machines send to the first."""
    topology = default_topology(load_spec(json.dumps(fields)))
    machines = topology.of_kind("node", "machine", "client", "router")
    states: dict[str, Any] = {}
    for machine in machines:
        devices = [
            {"name": each.name, "kind": "underlay", "up": True, "carrier": True}
            for each in machine.interfaces
        ]
        sessions = [
            {"daemon": "bird", "protocol": "BGP", "peer": other.name, "up": True, "state": "Up"}
            for nic in machine.interfaces
            for other, _ in topology.ports[nic.segment]
            if other is not machine and "router" in (machine.kind, other.kind)
        ]
        states[machine.name] = {
            "namespaces": [{"devices": devices}],
            "sessions": sessions,
            "session_counts": {"BGP": [len(sessions)] * 2},
            "tunnels": [{"kind": "vxlan", "device": "vx0", "port": 8472, "peers": []}],
            "detours": {},
        } | {name: [] for name in ("subnets", "blocked", "mismatches", "links")}
    keys = [key("machine", each.name) for each in machines if each.kind != "router"]
    flows = tuple(Flow(each, keys[0], "", "tcp", 80, 5, 1e3, 0) for each in keys[-2:])
    return Snapshot(Evidence(topology=topology, nodes=states), flows=flows)


def drawn(snapshot: Snapshot, view: View = ALL) -> ET.Element:
    return ET.fromstring(markup(draw(snapshot, view)))


@st.composite
def racks(draw: st.DrawFn) -> dict[str, Any]:
    count = draw(st.integers(1, 12))
    zones = draw(st.integers(1, min(3, count)))
    return {
        "network": "calico",
        "racks": [{"routers": draw(st.integers(1, 2))} for _ in range(count)],
        "nodes": draw(st.integers(1, 6) | st.integers(1, 60)),
        "clients": draw(st.integers(0, 12)),
        "spines": draw(st.integers(1, 4)),
    } | ({"zones": zones} if zones > 1 else {})


@st.composite
def shapes(draw: st.DrawFn) -> dict[str, Any]:
    nodes, clients = draw(st.integers(1, 9)), draw(st.integers(0, 2))
    routers = [f"r{each}" for each in range(draw(st.integers(1, 6)))]
    names = [*(f"node-{n}" for n in range(nodes)), *(f"client-{n}" for n in range(clients))]
    names += routers
    ends = st.lists(st.sampled_from(names), min_size=2, max_size=4, unique=True)
    links = [[*dict.fromkeys((each, *draw(ends)))][: draw(st.integers(2, 4))] for each in names]
    return {"nodes": nodes, "clients": clients, "routers": routers, "links": links}


@settings(max_examples=examples(20))
@example({"racks": 2, "nodes": 130, "clients": 20}, 1)
@example(CHAIN, 0)
@given(racks() | shapes(), st.integers(0, 999))
def test_every_machine_and_link_has_a_place(fields: dict[str, Any], choice: int) -> None:
    snapshot = cluster(fields)
    topology = snapshot.evidence.topology
    keys = [key("machine", each.name) for each in topology.machines]
    groups = [*layout(snapshot, ALL).groups]
    opened = groups[choice % len(groups)] if groups and choice % 2 else ""
    view = replace(ALL, selected=keys[choice % len(keys)], opened=opened)
    places = layout(snapshot, view)

    assert [each for each in keys if places.find(each) is None] == []
    assert view.selected in places.boxes
    for box in places.boxes.values():
        assert 0 <= box.x < box.right <= places.width
        assert 0 <= box.y < box.bottom <= places.height
    for (one, first), (other, second) in itertools.combinations(places.boxes.items(), 2):
        assert not first.overlaps(second), (one, other)
    for segment in topology.segments[1:]:
        for one, other in itertools.pairwise(p.machine.name for p in topology.ports[segment.name]):
            if places.card(one) != places.card(other):
                corners = places.wire(one, other)
                for name, (x, y) in ((one, corners[0]), (other, corners[-1])):
                    box = places.boxes[places.card(name)]
                    assert box.x <= x <= box.right, (one, other)
                    assert box.y <= y <= box.bottom, (one, other)
    shown = [e.attrib["data-key"] for e in drawn(snapshot, view).iterfind(".//*[@data-key]")]
    assert len(shown) == len(set(shown))
    links = [each for each in shown if each.startswith(("link/", "segment/"))]
    assert len(links) == sum(len(each) > 1 for each in topology.ports.values())
    assert all(details(snapshot, each) for each in links if each.startswith("seg"))
    assert problems(draw(snapshot, view).to_json(), may_shrink=True) == []


def test_ten_racks_of_ten_nodes_fit_the_window_in_tiers() -> None:
    snapshot = cluster({"racks": 10, "nodes": 100, "clients": 1})
    places = layout(snapshot, ALL)
    assert (places.width, len(places.groups)) == (940, 10)
    assert problems(draw(snapshot, ALL).to_json()) == []
    names = ("node-9", "tor-9", "spine-0", "border", "controlplane")
    heights = [places.boxes[key("machine", each)].y for each in names]
    assert heights == sorted(set(heights))
    texts = {each.text for each in drawn(snapshot).iter("text")}
    assert {*names, "node-49", "client-0", "rack-9"} <= texts


def test_links_show_their_properties_load_faults_and_sessions() -> None:
    snapshot = replace(cluster(CHAIN), nic_loads=(NicLoad("r2", "eth0", 2e6),))
    healthy = layout(snapshot, ALL).boxes
    assert "20 ms · 100 Mbit/s · MTU 1400 · 2 MB/s" in "".join(drawn(snapshot).itertext())
    states: Any = snapshot.evidence.nodes
    states["r2"]["namespaces"][0]["devices"][1]["up"] = False
    states["r3"]["namespaces"][0]["devices"][1]["carrier"] = False
    states["r1"]["links"] = [{"peers": ["r2"], "effect": "is cut", "loss": 100}]
    states["r2"]["sessions"][0]["up"] = False
    picture = drawn(snapshot)
    broken = {each.get("data-key") for each in picture.iterfind(".//*[@data-state='bad']")}
    assert broken == {"link/r1/r2", "link/r2/r3"}
    assert {"✕ cut", "✕ eth1 of r2 down"} <= {each.text for each in picture.iter("text")}
    assert len(picture.findall(".//*[@class='session bgp down']")) == 1
    assert layout(snapshot, ALL).boxes == healthy


@settings(max_examples=examples(12))
@given(racks() | shapes(), sizes())
def test_a_smaller_area_gets_its_own_legible_layout(fields: dict[str, Any], size: Size) -> None:
    scene = draw(cluster(fields), replace(ALL, size=size)).to_json()
    assert problems(scene, area=size, may_shrink=True) == []


@settings(max_examples=examples(12))
@given(st.integers(2, 4), st.integers(1, 3), sizes())
def test_a_session_between_routers_keeps_its_distance_from_its_cable(
    rack_count: int, spines: int, size: Size
) -> None:
    fields = {"network": "calico", "racks": rack_count, "nodes": rack_count, "spines": spines}
    found = shapes_of(draw(cluster(fields), replace(ALL, size=size)).to_json())
    tiers_top = min(card.box.bottom for card in found.cards if "tor-" in card.name)
    lines = [line for line in found.lines if line.box.top >= tiers_top - 0.1]
    cables = [line.points for line in lines if {"cable", "link"} <= {*line.name.split()}]
    sessions = [line.points for line in lines if "session" in line.name]
    assert len(sessions) == len(cables) == rack_count * spines
    for session in sessions:
        # Its own cable is the one that starts next to it.
        cable = min(cables, key=lambda points: min(math.dist(session[0], end) for end in points))
        assert min(distance_to(point, cable) for point in session) > 3.5
