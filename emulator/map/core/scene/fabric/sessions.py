"""Draws the control plane of a routed cluster: BGP sessions beside their links."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.scene import control
from podwire.emulator.map.core.scene.geometry import along, beside, rounded

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.map.core.scene.fabric.places import FabricLayout
    from podwire.emulator.map.core.scene.space import Drawn

    # A session and the machine that reports it, by its segment and the cards at its ends.
    _OnLinks = dict[tuple[str, str, str], tuple[str, Session]]

_OFFSET: Final = -5


def sessions(evidence: Evidence, layout: FabricLayout) -> tuple[Drawn, Drawn]:
    """Return the lines of the control plane, and the labels and marks that lie on top."""
    known = control.sessions_of(evidence)
    routers = {each.name for each in layout.topology.of_kind("router")}
    protocols = [each for each in control.protocols(evidence) if each == "BGP"]
    protocols += [each for each in control.protocols(evidence) if each != "BGP"][:1]
    drawn: _OnLinks = {}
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
    lines, marks = _beside_links(drawn, layout)
    direct = [pair for pair in others if pair[1]["protocol"] in ("BGP", "mesh")]
    if layout.has_devices:
        lines += control.pairs(direct, layout)
        others = [pair for pair in others if not (pair in direct and _joins_hosts(*pair, layout))]
    summaries = [control.summary(each, known, evidence) for each in protocols]
    marks += control.broken(others, layout)
    corner = 0, layout.lanes[0].wire - 24
    return lines, [*marks, *(layout.space.pill(e, [corner], "control", 900) for e in summaries)]


def _beside_links(drawn: _OnLinks, layout: FabricLayout) -> tuple[Drawn, Drawn]:
    """Return a line for each session, and a mark for each one that is down."""
    lines: Drawn = []
    marks: Drawn = []
    for (segment, *ends), (name, each) in sorted(drawn.items(), key=lambda e: not e[1][1]["up"]):
        corners = beside(layout.wirings[segment].between(*ends), _OFFSET)
        title = element("title", f"BGP between {name} and {each['peer']}: {each['state']}")
        style = "session bgp" if layout.has_devices else "session thin bgp"
        if not each["up"]:
            style += " down"
            is_line = not layout.has_devices and ends[0] in layout.lanes[0].row.keys
            marks.append(layout.space.break_mark(corners[0] if is_line else along(corners, 0.15)))
        lines.append(element("path", title, d=rounded(corners, 5), class_=style))
    return lines, marks


def _joins_hosts(name: str, session: Session, layout: FabricLayout) -> bool:
    hosts = layout.lanes[0].row.keys
    return layout.card(name) in hosts and layout.card(session["peer"]) in hosts
