"""Where the lines, numbers and notes of a probe go on the map."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.map.core.scene import Box
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import along, beside, bounds
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.map.core.probe.legs import Leg, ProbePath, Stop
    from podwire.emulator.map.core.scene import Layout
    from podwire.emulator.map.core.scene.geometry import Point

# The reply runs beside the request, at this distance.
_REPLY_SHIFT: Final = 8
_SEGMENT_EDGE: Final = 12
_GUTTER: Final = 9
# The cost of covering a unit of area, compared with that of a unit of distance.
_COVERS_SCENE: Final = 0.12
_COVERS_PATH: Final = 0.6
_COVERS_MARK: Final = 4.0
_NOTE_GRID: Final = 20
_NOTE_CANDIDATES: Final = 250
# The height of the text at the top of a card.
_CARD_HEADING: Final = 48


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
    pen, tracks = _Pen(layout), {}
    for index, leg in enumerate(path.legs):
        if leg.kind == "send" or leg.is_back or leg.is_at_client:
            pen = _Pen(layout)
        if track := pen.follow(leg):
            tracks[index] = track
    return tracks


class _Pen:
    """Follows one packet from box to box."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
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
            aside = _link(card, service, 0)
            boxes.append(service)
            anchor = anchor if leg.dropped else service
        elif wire and not leg.dropped and (leg.kind == "wire" or leg.is_back):
            request_share = 0.55 if isinstance(layout, FabricLayout) else 0.2
            anchor = Box(*along(wire, 0.75 if leg.is_back else request_share), 0, 0)
        elif pod in layout.boxes and pod not in layout.inside:
            aside, anchor = _link(card, layout.boxes[pod], 0), layout.boxes[pod]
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
        pods = [self._layout.boxes[name] for name in self._layout.inside]
        if start not in pods:
            return self._join(end, start, shift)[::-1] if end in pods else _link(start, end, shift)
        x = start.x - _GUTTER - shift * 0.8
        to_gutter = [(start.x, start.cy - shift), (x, start.cy - shift)]
        if end in pods:
            return [*to_gutter, (x, end.cy - shift), (end.x, end.cy - shift)]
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


class Space:
    """Gives each mark the nearby spot at which it covers the least."""

    def __init__(self, layout: Layout, tracks: Mapping[int, Track]) -> None:
        self._width, self._height = layout.width, layout.height
        self._taken = [(box, _COVERS_SCENE) for box in _labels(layout)]
        for track in tracks.values():
            covered = [*track.boxes]
            for line in (*track.lines, track.aside):
                covered += itertools.starmap(_around, itertools.pairwise(line))
            # The inside of a card is free.
            self._taken += [(box, _COVERS_PATH) for box in covered if min(box[2:]) < _CARD_HEADING]

    def beside(self, anchor: Box, radius: float) -> Point:
        """Reserve a circle beside a box, or on a point, and return its centre."""
        size = 2 * radius
        columns = [anchor.x - radius, anchor.right + radius, anchor.x, anchor.right, anchor.cx]
        columns += [anchor.x - radius - size, anchor.right + radius + size]
        columns += [anchor.cx - size, anchor.cx + size]
        rows = (anchor.cy, anchor.y - radius, anchor.bottom + radius)
        spots = [Box(x - radius, y - radius, size, size) for y in rows for x in columns]
        if not anchor.w and not any(_shared(spots[2], box) for box in self._marks()):
            spots = spots[2:3]
        else:
            # Several numbers below a wide box read from left to right.
            best = anchor.cx - (size if anchor.w > 4 * size else 0), anchor.cy + 1
            spots.sort(key=lambda spot: math.dist((spot.cx, spot.cy), best))
        box = self._reserve(spots, anchor, 1.0)
        return box.cx, box.cy

    def near(self, spot: Point, width: float, height: float) -> Box:
        """Reserve a box near a point."""
        columns = range(4, max(5, int(self._width - width)), _NOTE_GRID)
        rows = range(4, max(5, int(self._height - height)), _NOTE_GRID)
        point = Box(*spot, 0, 0)
        boxes = [Box(x, y, width, height) for y in rows for x in columns]
        nearest = sorted(boxes, key=lambda box: _gap(box, point))[:_NOTE_CANDIDATES]
        return self._reserve(nearest, point, 8.0)

    def _marks(self) -> Iterator[Box]:
        return (box for box, cost in self._taken if cost == _COVERS_MARK)

    def _reserve(self, boxes: Sequence[Box], anchor: Box, pull: float) -> Box:
        boxes = [self._inside(box) for box in boxes]
        reach = bounds(boxes)
        taken = [pair for pair in self._taken if _shared(pair[0], reach)]

        def cost(box: Box) -> float:
            covered = sum(_shared(box, other) * weight for other, weight in taken)
            return covered + pull * _gap(box, anchor)

        best = min(boxes, key=cost)
        self._taken.append((best, _COVERS_MARK))
        return best

    def _inside(self, box: Box) -> Box:
        x = max(0, min(box.x, self._width - box.w))
        return Box(x, max(0, min(box.y, self._height - box.h)), box.w, box.h)


def _labels(layout: Layout) -> Iterator[Box]:
    """Yield the parts of the scene that have text."""
    for name, box in layout.boxes.items():
        if name.startswith(("pod/", "service/")):
            yield box
        elif name.startswith(("machine/", "group/")):
            yield Box(box.x, box.y, box.w, min(box.h, _CARD_HEADING))
    for parts in layout.parts.values():
        yield from (box for _, box in parts.values())
    for lanes in layout.lanes:
        for y in (lanes.control, lanes.tunnel, lanes.wire):
            yield Box(layout.width / 2 - 130, y - 10, 260, 20)


def _around(start: Point, end: Point) -> Box:
    x, y = min(start[0], end[0]) - 3, min(start[1], end[1]) - 3
    return Box(x, y, abs(start[0] - end[0]) + 6, abs(start[1] - end[1]) + 6)


def _shared(a: Box, b: Box) -> float:
    width = min(a.right, b.right) - max(a.x, b.x)
    return max(0, width) * max(0, min(a.bottom, b.bottom) - max(a.y, b.y))


def _gap(a: Box, b: Box) -> float:
    return math.hypot(max(0, a.x - b.right, b.x - a.right), max(0, a.y - b.bottom, b.y - a.bottom))
