"""Draws the control plane of a routed cluster: BGP sessions beside their links."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.scene import control
from podwire.emulator.map.core.scene.geometry import (
    along,
    beside,
    rounded,
    spread,
    width_of,
)
from podwire.emulator.map.core.scene.shapes import break_mark, pill

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.scene.fabric.places import FabricLayout

_OFFSET: Final = -5


def sessions(evidence: Evidence, layout: FabricLayout) -> tuple[list[Element], list[Element]]:
    """Return the lines of the control plane, and the labels and marks that lie on top."""
    known = [(name, each) for name, node in evidence.nodes.items() for each in node["sessions"]]
    routers = {each.name for each in layout.topology.of_kind("router")}
    protocols = [each for each in control.protocols(evidence) if each == "BGP"]
    protocols += [each for each in control.protocols(evidence) if each != "BGP"][:1]
    drawn: dict[tuple[str, str, str], tuple[str, Session]] = {}
    others: list[tuple[str, Session]] = []
    # A session that is down at either end is down.
    for name, each in sorted(known, key=lambda pair: not pair[1]["up"]):
        peer = each["peer"]
        wiring = layout.shared(name, peer) if routers & {name, peer} else None
        if each["protocol"] == "BGP" and wiring and layout.card(name) != layout.card(peer):
            ends = sorted(
                map(layout.card, (name, peer)), key=lambda card: layout.boxes[card][1::-1]
            )
            drawn[wiring.segment.name, ends[0], ends[1]] = name, each
        elif each["protocol"] in (*protocols, *control.SERVERS):
            others.append((name, each))
    lines, marks = [], []
    for (segment, *ends), (name, each) in sorted(drawn.items(), key=lambda e: not e[1][1]["up"]):
        wiring = layout.wirings[segment]
        corners = beside(wiring.between(*ends), _OFFSET)
        title = element("title", f"BGP between {name} and {each['peer']}: {each['state']}")
        style = "session bgp" if layout.has_devices else "session thin bgp"
        style += "" if each["up"] else " down"
        lines.append(element("path", title, d=rounded(corners, 5), class_=style))
        if not each["up"]:
            is_line = not layout.has_devices and ends[0] in layout.lanes[0].row.keys
            marks.append(break_mark(corners[0] if is_line else along(corners, 0.15)))
    direct = [pair for pair in others if pair[1]["protocol"] in ("BGP", "mesh")]
    if layout.has_devices:
        lines += control.pairs(direct, layout)
        hosts = layout.lanes[0].row.keys
        others = [
            pair
            for pair in others
            if pair not in direct or not {*map(layout.card, (pair[0], pair[1]["peer"]))} <= {*hosts}
        ]
    summaries = [control.summary(each, known, evidence) for each in protocols]
    widths = [min(420, width_of(each) + 16) for each in summaries]
    x, y = layout.width - 20 - sum(widths) - 8 * len(widths), layout.lanes[0].wire - 26
    for summary, left, wide in zip(
        summaries, spread(widths, x, layout.width - 20, 8), widths, strict=True
    ):
        marks.append(pill(summary, (left + wide / 2, y), "control", 420))
    return lines, [*marks, *control.broken(others, layout)]
