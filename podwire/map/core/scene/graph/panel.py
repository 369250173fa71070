"""Draws a dot for each node and a line for each link, with their states.

Both can be selected like cards and faults.  A name is omitted where it has no room.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.graphs.graph import link_between
from podwire.map.core.scene.geometry import Box, rounded
from podwire.map.core.scene.graph.positions import positions
from podwire.map.core.scene.places import MARGIN
from podwire.map.core.scene.shapes import (
    arrowhead,
    break_mark,
    glyph,
    path,
    rect,
    selectable,
    text,
)
from podwire.map.core.scene.typography import width_of
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.net.graphs.graph import Graph, Pair
    from podwire.map.core.element import Element
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.inventory import Inventory
    from podwire.map.core.scene.places import Layout

# Nothing could be told apart in a larger graph, so its panel has only the caption.
MAX_DRAWN_NODES: Final = 200
MAX_DRAWN_LINKS: Final = 500
_GAP_ABOVE: Final = 10
_CAPTION_HEIGHT: Final = 22
# The room for the dots grows with the square root of their number, by this width and height.
_PITCH: Final = (210, 40)
# Around the dots, for their names.
_PADDING: Final = (70, 20)
_DOT_RADIUS: Final = 9
_NAME_HEIGHT: Final = 14


def panel_height(graph: Graph) -> int:
    """Return the height that the panel adds to the picture."""
    drawing = _PITCH[1] * math.sqrt(graph.nodes) + 2 * _PADDING[1] if _is_drawn(graph) else 0
    return round(_GAP_ABOVE + _CAPTION_HEIGHT + drawing)


def _is_drawn(graph: Graph) -> bool:
    return graph.nodes <= MAX_DRAWN_NODES and graph.link_count <= MAX_DRAWN_LINKS


def panel(graph: Graph, layout: Layout) -> Iterator[Element]:
    """Yield the elements of the panel, which begins at the layout's lower edge."""
    height = panel_height(graph) - _GAP_ABOVE - 1
    frame = Box(MARGIN, layout.height + _GAP_ABOVE, layout.width - 2 * MARGIN, height)
    yield rect(frame, "area", radius=10)
    yield text(_caption(graph), frame.x + 7, frame.y + 11, "faint strong", width=frame.w - 10)
    if not _is_drawn(graph):
        return
    room = frame._replace(y=frame.y + _CAPTION_HEIGHT, h=frame.h - _CAPTION_HEIGHT)
    width = min(room.w - 2 * _PADDING[0], _PITCH[0] * math.sqrt(graph.nodes))
    states = layout.inventory.states
    # A node that was removed has no state.
    centers = {
        node: (room.cx + (x - 0.5) * width, room.cy + (y - 0.5) * (room.h - 2 * _PADDING[1]))
        for node, (x, y) in enumerate(positions(graph))
        if graph.name_of(node) in states
    }
    for ends in sorted(graph.links | graph.one_way):
        if all(end in centers for end in ends):
            yield _link(graph, ends, centers, layout.inventory)
    dots = {node: Box.at(center).grown(_DOT_RADIUS) for node, center in centers.items()}
    taken = [*dots.values()]
    for node, dot in dots.items():
        name = graph.name_of(node)
        yield selectable(
            rect(dot, "body", radius=_DOT_RADIUS),
            glyph(states[name].tone, dot.cx, dot.cy),
            _name(name, dot, room, taken),
            key=key("machine", name),
            label=f"{name}: {states[name].word}",
            style=f"vertex {states[name].tone}",
        )


def _caption(graph: Graph) -> str:
    facts = ["Topology", counted(graph.nodes, "node"), counted(graph.link_count, "link")]
    if effect := graph.all_links.describe():
        facts.append(f"each link {effect}")
    if not _is_drawn(graph):
        facts.append("too large to draw")
    return " · ".join(facts)


def _link(graph: Graph, ends: Pair, centers: Mapping[int, Point], inventory: Inventory) -> Element:
    one, other = map(graph.name_of, ends)
    start, end = centers[ends[0]], centers[ends[1]]
    middle = (start[0] + end[0]) / 2, (start[1] + end[1]) / 2
    effects, style, mark = [], "cable", None
    if ends in graph.one_way:
        effects.append(f"carries packets only to {other}")
        mark = arrowhead(before=start, tip=middle)
    if impairment := graph.impairments.get(link_between(*ends)):
        effects.append(impairment.describe())
        style = "cable thin"
    # A cut comes last, and so determines the look.
    for fault in sorted(inventory.link_faults, key=lambda fault: fault.is_cut):
        if {one, other} & fault.near and {one, other} & fault.far:
            effects.append(fault.effect)
            style, mark = f"cable {fault.tone}", break_mark(middle, fault.tone)
    line = rounded([start, end])
    return selectable(
        path(line, "reach"),
        path(line, style),
        mark,
        key=key("link", "/".join(sorted((one, other)))),
        label=f"The link between {one} and {other} {', '.join(effects)}".rstrip(),
        style="link edge",
    )


def _name(name: str, dot: Box, room: Box, taken: list[Box]) -> Element | None:
    """Return a node's name at the outermost free side of its dot, and add it to ``taken``."""
    width = width_of(name) + 6
    above = Box(dot.cx - width / 2, dot.y - _NAME_HEIGHT - 1, width, _NAME_HEIGHT)
    left = Box(dot.x - width - 1, dot.cy - _NAME_HEIGHT / 2, width, _NAME_HEIGHT)
    vertical = [above, above._replace(y=dot.bottom + 1)]
    horizontal = [left, left._replace(x=dot.right + 1)]
    vertical.sort(key=lambda box: -abs(box.cy - room.cy))
    horizontal.sort(key=lambda box: -abs(box.cx - room.cx))
    for box in (vertical[0], horizontal[0], vertical[1], horizontal[1]):
        if room.contains(box) and not any(map(box.overlaps, taken)):
            taken.append(box)
            return text(name, box.cx, box.cy, "middle")
    return None
