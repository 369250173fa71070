"""Marks the subject of each finding with the finding's number."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.keys import finding_key
from podwire.emulator.map.core.scene import wire
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import along
from podwire.emulator.map.core.scene.shapes import text

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.snapshot import Snapshot

_PITCH: Final = 23


def _cable(name: str, layout: Layout) -> list[Point]:
    """Return the corners of a link, if its key names two neighbors in a routed cluster."""
    kind, *ends = name.split("/")
    if kind == "link" and isinstance(layout, FabricLayout) and layout.shared(ends[0], ends[1]):
        return layout.wire(ends[0], ends[1])
    return []


def marks(snapshot: Snapshot, layout: Layout, *, has_links: bool) -> Iterator[Element]:
    """Yield the marks, from the top right corner of each subject leftward."""
    links = wire.fault_lines(layout) if has_links else {}
    used: Counter[str] = Counter()
    for number, finding in enumerate(snapshot.findings, 1):
        name = finding_key(finding)
        place = name if name in links else layout.shown(name) or layout.card(finding.node)
        if has_links and (cable := _cable(name, layout)):
            place, (x, y), room = name, along(cable, 0.82), 1
        elif place in links:
            fault, _, (x, y) = links[place]
            x, room = x + wire.fault_label(fault, layout)[1] / 2 + 8, 1
        elif box := layout.boxes.get(place):
            x, y, room = box.right - 8, box.y - 1, int(box.w // _PITCH)
        else:
            x, y, room = layout.width - 20, layout.lanes[-1].wire, 12
        used[place] += 1
        if used[place] > room + 1:
            continue
        # A mark that has no room turns the last one into "+".
        x -= (min(used[place], room) - 1) * _PITCH
        label = str(number) if used[place] <= room else "+"
        yield element(
            "g",
            element("title", f"{number}. {finding.cause}"),
            element("circle", cx=x, cy=y, r=11),
            text(label, x, y, "middle strong"),
            class_="mark",
            data_finding=finding.kind,
            data_subject=name,
        )
