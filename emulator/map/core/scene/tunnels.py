"""Draws how pods' packets cross the network: tunnels and direct routes."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.arrangement import TUNNEL_SPINE
from podwire.emulator.map.core.scene.control import sessions_of
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import arc, rounded
from podwire.emulator.map.core.scene.shapes import path
from podwire.emulator.map.core.scene.space import spots_on

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.map.core.scene.arrangement import Layout

_ENTRIES: Final = {
    "route": "route",
    "shadow": "route",
    "neighbour": "ARP entry",
    "fdb": "FDB entry",
}
_NAMES: Final = {"vxlan": "VXLAN tunnel", "ipip": "IP-in-IP tunnel", "direct": "direct routes"}


def tunnel_kind(evidence: Evidence) -> str:
    """Return the style of the cluster's tunnels, which gives the picture its color."""
    nodes = evidence.nodes.values()
    kinds = [each["kind"] for node in nodes for each in node["tunnels"]]
    if not kinds:
        # A node without peers has only the device.
        devices = (each for node in nodes for each in node["namespaces"][0]["devices"])
        kinds = [each["kind"] for each in devices if each["kind"] in _NAMES]
    kind = next((each for each in kinds if each != "direct"), "direct")
    return kind if kind in _NAMES else "userspace"


def tunnels(evidence: Evidence, layout: Layout) -> Iterator[Element | None]:
    """Yield one pipe that all nodes share, or one for each connection of a mesh, and its label."""
    labels: dict[str, None] = {}
    cards: set[str] = set()
    routers = {each.name for each in evidence.topology.of_kind("router")}
    for name, node in evidence.nodes.items():
        if name in routers:
            continue
        for each in node["tunnels"]:
            port = f"UDP {each['port']}" if each["port"] else ""
            facts = (_NAMES.get(each["kind"], f"{each['kind']} tunnel"), each["device"], port)
            labels[" · ".join(filter(None, facts))] = None
            cards.add(layout.card(name))
    if not labels:
        return
    last, kind = layout.lanes[-1], tunnel_kind(evidence)
    is_mesh = any("mesh" in each["session_counts"] for each in evidence.nodes.values())
    if isinstance(layout, FabricLayout) and kind == "direct":
        # Packets without a tunnel follow the links.
        return
    if isinstance(layout, FabricLayout) and not layout.is_detailed:
        data = _between_racks(layout)
    elif is_mesh and layout.is_detailed and not isinstance(layout, FabricLayout):
        data = _connections(evidence, layout)
    else:
        data = _shared_pipe(layout, cards)
    style = "pipe" if layout.is_detailed else "pipe thin"
    if kind == "direct":
        style = "pipe direct"
    yield element("g", path(data, "wall"), path(data, "bore"), class_=style)
    label = "  +  ".join(sorted(labels))
    line = [(layout.width * 0.2, last.tunnel), (layout.width * 0.8, last.tunnel)]
    yield layout.space.pill(label, spots_on(line)[:5], "tunnel", 160)


def _between_racks(layout: FabricLayout) -> str:
    y, racks = layout.lanes[0].tunnel, [box for style, _, box in layout.outlines if style == "area"]
    drops = "".join(f"M{each.x + 20:.1f} {each.bottom:.1f}V{y:.1f}" for each in racks)
    return f"{drops}H{racks[0].x + 20:.1f}H{layout.width / 2:.1f}"


def _shared_pipe(layout: Layout, cards: set[str]) -> str:
    data, last = "", layout.lanes[-1].tunnel
    for lanes in layout.lanes:
        ports = [layout.port(each, "tunnel") for each in lanes.row.keys if each in cards]
        if not ports:
            if lanes.tunnel == last:
                data += f"M{layout.width / 2} {last:.1f}H{TUNNEL_SPINE}"
            continue
        y = lanes.tunnel
        if layout.is_detailed:
            end = [(ports[-1][0], y), ports[-1]] if ports[1:] else [(layout.width / 2, y)]
        else:
            end = [(TUNNEL_SPINE, y), (TUNNEL_SPINE, last)]
        data += rounded([ports[0], (ports[0][0], y), *end], 22)
        inner = ports[1:-1] if layout.is_detailed else ports[1:]
        data += "".join(f"M{x:.1f} {top:.1f}V{y:.1f}" for x, top in inner)
    return data


def _connections(evidence: Evidence, layout: Layout) -> str:
    pairs = {
        frozenset((layout.card(name), layout.card(each["peer"])))
        for name, each in sessions_of(evidence)
        if each["protocol"] == "mesh" and each["up"]
    }
    lanes = layout.lanes[0]
    cards, data = lanes.row.keys, ""
    for (first, one), (second, other) in itertools.combinations(enumerate(cards), 2):
        if frozenset((one, other)) in pairs:
            depth = 20 + (lanes.tunnel - lanes.bottom - 20) * (second - first) / (len(cards) - 1)
            data += arc(layout.port(one, "tunnel"), layout.port(other, "tunnel"), depth)
    return data


def faults(evidence: Evidence, layout: Layout) -> Iterator[Element | None]:
    """Mark the nodes whose end of the pod network does not work."""
    found = {
        layout.card(name): why for name, node in evidence.nodes.items() if (why := _fault(node))
    }
    for card, why in found.items():
        if card:
            x, y = layout.port(card, "tunnel")
            label = layout.is_detailed and layout.space.pill(f"✕ {why}", [(x, y + 17)], "bad")
            yield label or layout.space.break_mark((x, y + 9))


def _fault(node: NodeState) -> str:
    if any(each["affects"] == "pods" for each in node["blocked"]):
        return "blocked"
    devices = {each["device"] for each in node["tunnels"] if each["kind"] != "direct"}
    for each in node["mismatches"]:
        if each["kind"] == "device" and each["subject"] in devices:
            aspect = each["aspect"]
            return aspect if aspect in ("missing", "down") else f"wrong {aspect.upper()}"
    for each in node["mismatches"]:
        if each["peer"] and each["kind"] in _ENTRIES:
            return f"{'wrong' if each['found'] else 'no'} {_ENTRIES[each['kind']]}"
    return ""
