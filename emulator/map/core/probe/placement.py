"""Where the lines of a probe go on the map."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.map.core.scene import Box
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import along, beside
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.map.core.probe.legs import Leg, ProbePath, Stop
    from podwire.emulator.map.core.scene import Layout
    from podwire.emulator.map.core.scene.geometry import Point

# The reply runs beside the request, at this distance.
_REPLY_SHIFT: Final = 8
_SEGMENT_EDGE: Final = 12
_GUTTER: Final = 9


class Track(NamedTuple):
    """The geometry of one stage.

    ``boxes`` are the things that it reaches, ``anchor`` is what its number stands beside, and
    ``aside`` leads to a Service, which the packet does not pass: it is only an address.
    """

    lines: list[list[Point]]
    boxes: list[Box]
    anchor: Box
    aside: list[Point]


def tracks_of(path: ProbePath, layout: Layout) -> dict[int, Track]:
    """Return the tracks by the index of their stage, without those of machines that are gone."""
    # Stages that lead to the same pod or Service share one line.
    connect = functools.cache(layout.connect)
    pen, tracks = _Pen(layout, connect), {}
    for index, leg in enumerate(path.legs):
        if leg.kind == "send" or leg.is_back or leg.is_at_client:
            pen = _Pen(layout, connect)
        if track := pen.follow(leg):
            tracks[index] = track
    return tracks


class _Pen:
    """Follows one packet from box to box."""

    def __init__(self, layout: Layout, connect: Callable[[str, str], list[Point]]) -> None:
        self._layout, self._connect = layout, connect
        self._machine = ""
        self._box: Box | None = None

    def follow(self, leg: Leg) -> Track | None:
        """Return the track of the packet's next stage."""
        layout = self._layout
        lines: list[list[Point]] = []
        boxes: list[Box] = []
        wire: list[Point] = []
        shift = _REPLY_SHIFT if leg.is_back else 0
        for stop in leg.stops:
            box = self._box_of(stop)
            if self._machine and layout.card(stop.machine) != layout.card(self._machine):
                wire = self._wire(stop, box, shift)
                lines.append(wire)
                self._box = None
            self._machine = stop.machine
            if box is not None and box != self._box:
                lines.append(self._join(self._box, box, shift) if self._box else [])
                boxes.append(box)
                self._box = box
            named = layout.boxes.get(stop.pod)
            if named and stop.pod not in layout.inside and named not in boxes:
                boxes.append(named)
        card = layout.find(key("machine", self._machine))
        if card is None:
            return None
        anchor, aside = self._box or card, []
        boxes = boxes or [anchor]
        pod = leg.stops[-1].pod
        if service := layout.boxes.get(leg.service):
            aside = self._connect(layout.card(self._machine), leg.service)
            boxes.append(service)
            anchor = anchor if leg.dropped else service
        elif wire and not leg.dropped and (leg.kind == "wire" or leg.is_back):
            request_share = 0.55 if isinstance(layout, FabricLayout) else 0.2
            anchor = Box(*along(wire, 0.75 if leg.is_back else request_share), 0, 0)
        elif pod in layout.boxes and pod not in layout.inside:
            aside, anchor = self._connect(layout.card(self._machine), pod), layout.boxes[pod]
        for line in lines:
            layout.space.add_line(line)
        return Track([line for line in lines if line], boxes, anchor, aside)

    def _box_of(self, stop: Stop) -> Box | None:
        layout, name = self._layout, key("machine", stop.machine)
        if stop.pod in layout.inside:
            return layout.boxes[stop.pod]
        if not layout.parts.get(name):
            return layout.find(name)
        if stop.is_veth and "bridge" in layout.parts[name]:
            return layout.parts[name]["bridge"][1]
        return layout.device(stop.machine, stop.device) if stop.device else None

    def _wire(self, stop: Stop, arrival: Box | None, shift: float) -> list[Point]:
        """Return the line to a machine; it follows the segment's edge, so that its name shows."""
        corners = self._layout.wire(self._machine, stop.machine, device=stop.device)
        if not corners:
            return []
        (x1, y1), *middle, (x2, y2) = corners
        y1 = self._box.bottom if self._box and self._box.bottom <= y1 else y1
        y2 = arrival.bottom if arrival and arrival.bottom <= y2 else y2
        if isinstance(self._layout, FabricLayout):
            return beside([(x1, y1), *middle, (x2, y2)], shift * 0.75)
        segment, edge = self._layout.lanes[-1].wire, _SEGMENT_EDGE if shift else -_SEGMENT_EDGE
        line = [(x1 + shift, y1)]
        for x, y in middle:
            line.append((x + shift, y + (edge if y == segment else shift)))
        return [*line, (x2 + shift, y2)]

    def _join(self, start: Box, end: Box, shift: float) -> list[Point]:
        """Return the line between two boxes on a card; a pod's leaves by its left, as its veth."""
        pods = {self._layout.boxes[name]: name for name in self._layout.inside}
        if start not in pods:
            return self._join(end, start, shift)[::-1] if end in pods else _link(start, end, shift)
        x = start.x - (_GUTTER + shift * 0.8 if self._layout.parts else 5 - shift / 3)
        to_gutter = [(start.x, start.cy - shift), (x, start.cy - shift)]
        if end in pods:
            return [*to_gutter, (x, end.cy - shift), (end.x, end.cy - shift)]
        if end.contains(start):
            # A card without devices: the line leads to its cable.
            card = self._layout.homes[pods[start]]
            port, turn = self._layout.port(card, "nic")[0] + shift, end.bottom - 5 + shift / 3
            return [*to_gutter, (x, turn), (port, turn), (port, end.bottom)]
        if end.x <= x:
            return [*to_gutter, (x, end.y)]
        turn = end.y - _GUTTER + shift * 0.6
        return [*to_gutter, (x, turn), (end.cx - shift, turn), (end.cx - shift, end.y)]


def _link(start: Box, end: Box, shift: float) -> list[Point]:
    """Return a line from the edge of one box to the edge of another, or none if they overlap."""
    if end.y >= start.bottom or start.y >= end.bottom:
        y1, y2 = (start.bottom, end.y) if end.y >= start.bottom else (start.y, end.bottom)
        x1, x2 = _facing((start.x, start.right), (end.x, end.right))
        middle = (y1 + y2) / 2
        bend = [(x1 + shift, middle), (x2 + shift, middle)] if x1 != x2 else []
        return [(x1 + shift, y1), *bend, (x2 + shift, y2)]
    if end.x >= start.right or start.x >= end.right:
        x1, x2 = (start.right, end.x) if end.x >= start.right else (start.x, end.right)
        return [(x1, start.cy + shift), (x2, end.cy + shift)]
    return []


def _facing(first: Point, second: Point) -> Point:
    """Return a position in each of two ranges; the same one if they have enough in common."""
    low, high = max(first[0], second[0]), min(first[1], second[1])
    if high - low >= 3 * _REPLY_SHIFT:
        return (low + high) / 2, (low + high) / 2
    return sum(first) / 2, sum(second) / 2
