"""Marks the subject of each finding with the finding's number."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.keys import finding_key
from podwire.emulator.map.core.scene.shapes import text
from podwire.emulator.map.core.scene.space import EDGE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.snapshot import Snapshot

# The last mark of a subject with more findings is a "+".
MAX_MARKS: Final = 4


def marks(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the marks, at the top right corner of each subject."""
    used: Counter[Point] = Counter()
    for number, finding in enumerate(snapshot.findings, 1):
        name = finding_key(finding)
        place = layout.shown(name) or layout.card(finding.node)
        if label := layout.space.named.get(name):
            spot = label.right + 13, label.cy
        elif box := layout.boxes.get(place):
            spot = (box.right + 10, box.cy) if box.h < 40 else (box.right - 8, box.y - 7)
        else:
            spot = layout.width - 20, layout.lanes[-1].wire + 22
        used[spot] += 1
        free = used[spot] <= MAX_MARKS and layout.space.reserve((22, 22), [spot], 120, EDGE)
        if not free:
            continue
        x, y = free.cx, free.cy
        yield element(
            "g",
            element("title", f"{number}. {finding.cause}"),
            element("circle", cx=x, cy=y, r=11),
            text(str(number) if used[spot] < MAX_MARKS else "+", x, y, "middle strong"),
            class_="mark",
            data_finding=finding.kind,
            data_subject=name,
        )
