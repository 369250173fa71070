"""Draws the control plane of a routed cluster.

A BGP session with a router is a line beside the link on which it runs.  Sessions between hosts are
drawn as in a flat cluster, by ``scene.control``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.element import Element, element
from podwire.map.core.scene import control
from podwire.map.core.scene.geometry import along, beside, rounded
from podwire.map.core.scene.places import STRIP_HEIGHT
from podwire.map.core.scene.shapes import between
from podwire.map.core.scene.space import Drawing
from podwire.map.core.scene.typography import width_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.scene.control import SessionEnd
    from podwire.map.core.scene.fabric.places import FabricLayout
    from podwire.map.core.scene.geometry import Point

# A session runs this far to the left of its link, as seen from its upper end.
_LINK_DISTANCE: Final = 5
# The mark of a failed session is at this share of its line, away from the link's own label.
_MARK_POSITION: Final = 0.15
# The distance of a summary above the management network, from the next one, and of its text from
# the side of the picture.
_SUMMARY_RISE: Final = 24
_SUMMARY_PITCH: Final = 23
_SUMMARY_INSET: Final = 14
_SUMMARY_REACH: Final = 900
# The protocols that have a session for each pair of machines.
_PAIRWISE_PROTOCOLS: Final = ("BGP", "mesh")


class _Span(NamedTuple):
    """The part of a segment between two cards, by their keys."""

    segment: str
    upper_card: str
    lower_card: str


def sessions(evidence: Evidence, layout: FabricLayout) -> Drawing:
    """Draw the sessions of BGP and of the pod network, with a summary of each protocol."""
    ends = control.session_ends(evidence)
    protocols = _protocols(evidence)
    on_links: dict[_Span, SessionEnd] = {}
    elsewhere = []
    # A session that is down at either end is down.
    for end in control.failed_last(ends):
        if span := _span_of(end, layout):
            on_links[span] = end
        elif end.protocol in protocols or end.protocol in control.SERVER_PROTOCOLS:
            elsewhere.append(end)

    beside_links = _draw_beside_links(on_links, layout)
    lines, labels = list(beside_links.lines), list(beside_links.labels)
    to_mark = elsewhere
    if layout.has_devices:
        pairwise = [end for end in elsewhere if end.protocol in _PAIRWISE_PROTOCOLS]
        lines += control.curves(pairwise, layout)
        # A curve carries its own mark.
        to_mark = [end for end in elsewhere if not _is_between_hosts(end, layout)]
    labels += control.failure_marks(to_mark, layout)
    for protocol in protocols:
        labels.append(_summary_label(control.summary(protocol, ends, evidence), layout))
    return Drawing(lines, labels)


def _summary_label(summary: str, layout: FabricLayout) -> Element | None:
    """Place a summary at a side of the picture: beside the last tier, or else above the racks."""
    inset = width_of(summary) / 2 + _SUMMARY_INSET
    lowest_y = layout.lanes[0].wire - _SUMMARY_RISE
    strip_y = layout.strip_end - STRIP_HEIGHT / 2
    spots: list[Point] = []
    for y in (lowest_y, lowest_y - _SUMMARY_PITCH, strip_y, strip_y - _SUMMARY_PITCH):
        spots += (inset, y), (layout.width - inset, y)
    space = layout.space
    return space.pill(summary, spots, style="control", reach=0) or space.pill(
        summary, [(inset, strip_y)], style="control", reach=_SUMMARY_REACH
    )


def _protocols(evidence: Evidence) -> list[str]:
    """Return BGP if it is in use, and the first other protocol, which is the pod network's."""
    in_use = control.protocols(evidence)
    others = [protocol for protocol in in_use if protocol != "BGP"]
    if "BGP" in in_use:
        return ["BGP", *others[:1]]
    return others[:1]


def _span_of(end: SessionEnd, layout: FabricLayout) -> _Span | None:
    """Return the link on which a BGP session with a router runs, or None for other sessions."""
    machines = end.machine, end.peer
    if end.protocol != "BGP" or layout.routers.isdisjoint(machines):
        return None
    wiring = layout.shared(end.machine, end.peer)
    cards = list(map(layout.card, machines))
    if wiring is None or cards[0] == cards[1]:
        return None
    upper, lower = sorted(cards, key=lambda card: (layout.boxes[card].y, layout.boxes[card].x))
    return _Span(wiring.segment.name, upper, lower)


def _is_between_hosts(end: SessionEnd, layout: FabricLayout) -> bool:
    """Return whether a session has a curve between two hosts."""
    return (
        end.protocol in _PAIRWISE_PROTOCOLS
        and layout.card(end.machine) in layout.host_cards
        and layout.card(end.peer) in layout.host_cards
    )


def _draw_beside_links(on_links: Mapping[_Span, SessionEnd], layout: FabricLayout) -> Drawing:
    """Draw a line for each session, and a mark for each one that is down."""
    lines, marks = [], []
    # The sessions that are down are drawn last, on top of the others.
    for span in sorted(on_links, key=lambda span: not on_links[span].is_up):
        end = on_links[span]
        link = layout.wirings[span.segment].between(span.upper_card, span.lower_card)
        corners = beside(link, -_LINK_DISTANCE)
        style = "session bgp" if layout.has_devices else "session thin bgp"
        if not end.is_up:
            style += " down"
            if not layout.has_devices and span.upper_card in layout.host_cards:
                # Further along, the line is on a rail that other hosts share.
                spot = corners[0]
            else:
                spot = along(corners, _MARK_POSITION)
            marks.append(layout.space.break_mark(spot))
        tooltip = f"BGP between {end.machine} and {end.peer}: {end.session['state']}"
        data = rounded(corners, radius=5)
        line = element("path", element("title", tooltip), d=data, class_=style)
        lines.append(between(line, span.upper_card, span.lower_card))
    return Drawing(lines, marks)
