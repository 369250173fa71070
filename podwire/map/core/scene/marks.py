"""Marks the subject of each finding with the number that the finding has in the panel."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.map.core.element import Element, element
from podwire.map.core.keys import finding_key
from podwire.map.core.scene.places import MIN_CARD_HEIGHT
from podwire.map.core.scene.shapes import text
from podwire.map.core.scene.space import MARK_OVERLAP
from podwire.map.core.scene.typography import width_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.finding import Finding
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.snapshot import Snapshot

# The last mark of a subject with more findings is a "+".
MAX_MARKS: Final = 4
_RADIUS: Final = 11
# How far a mark may move from its subject to find room.
_REACH: Final = 120
_CORNER_INSET: Final = 16


def marks(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield a numbered disc for each finding that there is room for."""
    if snapshot.hidden_findings and (label := _hidden_findings(snapshot.hidden_findings, layout)):
        yield label
    marks_at: Counter[Point] = Counter()
    for number, finding in enumerate(snapshot.findings, start=1):
        spot = _preferred_spot(finding, layout)
        marks_at[spot] += 1
        if marks_at[spot] > MAX_MARKS:
            continue
        size = (2 * _RADIUS, 2 * _RADIUS)
        box = layout.space.reserve(size, [spot], reach=_REACH, overlap=MARK_OVERLAP)
        if box is None:
            continue
        caption = "+" if marks_at[spot] == MAX_MARKS else str(number)
        yield element(
            "g",
            element("title", f"{number}. {finding.cause}"),
            element("circle", cx=box.cx, cy=box.cy, r=_RADIUS),
            text(caption, box.cx, box.cy, style="middle strong"),
            class_="mark",
            data_finding=finding.kind,
            data_subject=finding_key(finding),
        )


def _hidden_findings(count: int, layout: Layout) -> Element | None:
    """Return a label that says that something is wrong, in a place that points at nothing."""
    label = f"✕ {counted(count, 'hidden finding')}"
    corner = width_of(label) / 2 + _CORNER_INSET, _CORNER_INSET
    return layout.space.pill(label, [corner], style="bad hidden-findings", reach=layout.width)


def _preferred_spot(finding: Finding, layout: Layout) -> Point:
    """Return the center of a finding's mark if nothing is in its way."""
    subject = finding_key(finding)
    if label := layout.space.link_labels.get(subject):
        # To the right of the link's label.
        return label.right + _RADIUS + 2, label.cy
    box = layout.boxes.get(layout.shown(subject) or layout.card(finding.node))
    if box is None:
        # The subject is not on the map: in the picture's bottom right corner.
        return layout.width - 20, layout.lanes[-1].wire + 22
    if box.h < MIN_CARD_HEIGHT:
        # To the right of a box that has a single line.
        return box.right + 10, box.cy
    # On the top right corner.
    return box.right - 8, box.y - 7
