"""Draws how pods' packets cross the network, in the tunnel lanes: tunnels and direct routes.

A tunnel is a *pipe*: a wide stroke (the wall) with a narrower one (the bore) on top of it.  In most
pod networks every node reaches every other through its tunnel device, so all nodes share one pipe.
Only a small mesh gets a pipe for each connection, because those can fail one by one.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.map.core.element import Element, element
from podwire.map.core.scene.control import session_ends
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.geometry import arc, rounded, vertical
from podwire.map.core.scene.shapes import path
from podwire.map.core.scene.space import Drawing, spots_on
from podwire.map.core.snapshot import root_namespace
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Container, Iterator

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.map.core.scene.places import Layout

# The name of a kernel's entry for a peer, by the kind of the mismatch that a node reports about it.
_ENTRY_NAMES: Final = {
    "route": "route",
    "shadow": "route",
    "neighbour": "ARP entry",
    "fdb": "FDB entry",
}
# The kinds of tunnels that the kernel implements; all others are in user space.
_KIND_NAMES: Final = {"vxlan": "VXLAN tunnel", "ipip": "IP-in-IP tunnel", "direct": "direct routes"}
_PIPE_RADIUS: Final = 22
_MIN_CURVE_DEPTH: Final = 20
# The distance of a rack's pipe from the rack's left edge.
_RACK_PIPE_X: Final = 20
_LABEL_REACH: Final = 160
# The distances of a fault's label and of its mark below the port of their card.
_FAULT_LABEL_OFFSET: Final = 17
_FAULT_MARK_OFFSET: Final = 9


def tunnel_kind(evidence: Evidence) -> str:
    """Return "vxlan", "ipip", "userspace" or "direct", which gives the picture its color."""
    kinds: list[str] = []
    for node in evidence.nodes.values():
        kinds += [tunnel["kind"] for tunnel in node["tunnels"]]
    if not kinds:
        # A node without peers has only the device.
        for node in evidence.nodes.values():
            devices = root_namespace(node)["devices"]
            kinds += [device["kind"] for device in devices if device["kind"] in _KIND_NAMES]
    for kind in kinds:
        if kind not in _KIND_NAMES:
            return "userspace"
        if kind != "direct":
            return kind
    return "direct"


def tunnels(evidence: Evidence, layout: Layout) -> Drawing:
    """Draw the pipes of the pod network, with one label for all of them."""
    routers = {router.name for router in evidence.topology.of_kind("router")}
    descriptions = set()
    cards = set()
    for name, node in evidence.nodes.items():
        if name in routers or not node["tunnels"]:
            continue
        cards.add(layout.card(name))
        for tunnel in node["tunnels"]:
            kind_name = _KIND_NAMES.get(tunnel["kind"], f"{tunnel['kind']} tunnel")
            port = f"UDP {tunnel['port']}" if tunnel["port"] else ""
            descriptions.add(join_present(" · ", kind_name, tunnel["device"], port))
    if not descriptions:
        return Drawing()

    if tunnel_kind(evidence) != "direct":
        style = "pipe" if layout.is_detailed else "pipe thin"
    elif isinstance(layout, FabricLayout):
        # Packets without a tunnel follow the links, which are drawn already.
        return Drawing()
    else:
        style = "pipe direct"
    data = _pipe_data(evidence, layout, cards)
    pipe = element("g", path(data, "wall"), path(data, "bore"), class_=style)

    y = layout.lanes[-1].tunnel
    spots = spots_on([(layout.width * 0.2, y), (layout.width * 0.8, y)])[:5]
    text = "  +  ".join(sorted(descriptions))
    return Drawing([pipe], [layout.space.pill(text, spots, style="tunnel", reach=_LABEL_REACH)])


def _pipe_data(evidence: Evidence, layout: Layout, cards: Container[str]) -> str:
    """Return the path data of the pipes that join the ``cards``, in the form that fits a layout."""
    if isinstance(layout, FabricLayout):
        if layout.is_detailed:
            return _pipe_of_one_row(layout, cards)
        return _pipe_between_racks(layout)
    if not layout.is_detailed:
        return _pipes_of_rows(layout, cards)
    if any("mesh" in node["session_counts"] for node in evidence.nodes.values()):
        return _mesh_connections(evidence, layout)
    return _pipe_of_one_row(layout, cards)


def _pipe_of_one_row(layout: Layout, cards: Container[str]) -> str:
    """Return the path data of a U from the first card to the last, and of the others' branches."""
    lanes = layout.lanes[0]
    y = lanes.tunnel
    ports = [layout.port(card, "tunnel") for card in lanes.row.keys if card in cards]
    if not ports:
        return _pipe_for_label(layout)
    first, last = ports[0], ports[-1]
    corners = [first, (first[0], y)]
    if len(ports) > 1:
        corners += (last[0], y), last
    else:
        # The pipe of a single node ends at its label.
        corners.append((layout.width / 2, y))
    data = rounded(corners, radius=_PIPE_RADIUS)
    for port in ports[1:-1]:
        data += vertical(port, y)
    return data


def _pipes_of_rows(layout: Layout, cards: Container[str]) -> str:
    """Return the path data of a pipe below each row to the spine, and of the cards' branches."""
    spine_end = layout.tunnel_spine, layout.lanes[-1].tunnel
    data = ""
    for lanes in layout.lanes:
        y = lanes.tunnel
        ports = [layout.port(card, "tunnel") for card in lanes.row.keys if card in cards]
        if ports:
            first = ports[0]
            corners = [first, (first[0], y), (layout.tunnel_spine, y), spine_end]
            data += rounded(corners, radius=_PIPE_RADIUS)
            for port in ports[1:]:
                data += vertical(port, y)
        elif lanes is layout.lanes[-1]:
            data += _pipe_for_label(layout)
    return data


def _pipe_for_label(layout: Layout) -> str:
    """Return the path data from the label to the spine, for a last row without tunnels."""
    return f"M{layout.width / 2} {layout.lanes[-1].tunnel:.1f}H{layout.tunnel_spine}"


def _pipe_between_racks(layout: FabricLayout) -> str:
    """Return the path data of a branch from each rack, and of a pipe that joins all branches."""
    y = layout.lanes[0].tunnel
    racks = [outline.box for outline in layout.outlines if outline.style == "area"]
    data = ""
    for rack in racks:
        data += vertical((rack.x + _RACK_PIPE_X, rack.bottom), y)
    # From the last branch back to the first, and then to the label in the middle.
    return f"{data}H{racks[0].x + _RACK_PIPE_X:.1f}H{layout.width / 2:.1f}"


def _mesh_connections(evidence: Evidence, layout: Layout) -> str:
    """Return the path data of a curve for each connection of a mesh that is up."""
    connected = set()
    for end in session_ends(evidence):
        if end.protocol == "mesh" and end.is_up:
            connected.add(frozenset((layout.card(end.machine), layout.card(end.peer))))
    lanes = layout.lanes[0]
    cards = lanes.row.keys
    depth_range = lanes.tunnel - lanes.bottom - _MIN_CURVE_DEPTH
    data = ""
    for (index, one), (other_index, other) in itertools.combinations(enumerate(cards), 2):
        if frozenset((one, other)) in connected:
            # A longer curve hangs lower; that from the first card to the last reaches the lane.
            depth = _MIN_CURVE_DEPTH + depth_range * (other_index - index) / (len(cards) - 1)
            data += arc(layout.port(one, "tunnel"), layout.port(other, "tunnel"), depth)
    return data


def faults(evidence: Evidence, layout: Layout) -> Iterator[Element | None]:
    """Yield a label or a mark for each node whose end of the pod network does not work."""
    problems = {}
    for name, node in evidence.nodes.items():
        card = layout.card(name)
        if card and (problem := _problem(node)):
            problems[card] = problem
    for card, problem in problems.items():
        x, y = layout.port(card, "tunnel")
        label = None
        if layout.is_detailed:
            label = layout.space.pill(f"✕ {problem}", [(x, y + _FAULT_LABEL_OFFSET)], style="bad")
        yield label or layout.space.break_mark((x, y + _FAULT_MARK_OFFSET))


def _problem(node: NodeState) -> str:
    """Return why a node's tunnels fail, such as "blocked" or "no FDB entry", or else ""."""
    if any(blocked["affects"] == "pods" for blocked in node["blocked"]):
        return "blocked"
    devices = {tunnel["device"] for tunnel in node["tunnels"] if tunnel["kind"] != "direct"}
    for mismatch in node["mismatches"]:
        if mismatch["kind"] == "device" and mismatch["subject"] in devices:
            aspect = mismatch["aspect"]
            if aspect in ("missing", "down"):
                return aspect
            return f"wrong {aspect.upper()}"
    for mismatch in node["mismatches"]:
        if mismatch["peer"] and mismatch["kind"] in _ENTRY_NAMES:
            entry = _ENTRY_NAMES[mismatch["kind"]]
            return f"wrong {entry}" if mismatch["found"] else f"no {entry}"
    return ""
