"""Decides where the lines of a probe go on the map.

A pen follows the packet from stop to stop.  Within a machine, it joins the boxes of pods and
devices, along the veths that the card shows.  Between machines, it follows the cables.  A stop that
has no box, such as a device on a small card, is skipped or falls back to the machine's card.

The reply mostly passes the same boxes as the request, so its lines are drawn with a *shift*, which
makes them run beside those of the request.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene import Box
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.geometry import along, beside
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.map.core.probe.legs import Leg, ProbePath, Stop
    from podwire.map.core.scene import Layout
    from podwire.map.core.scene.geometry import Point

# The reply runs beside the request, at this distance.  In tight places, it uses a share of that.
_REPLY_SHIFT: Final = 8
# The request runs this far above the middle of the segment's bar, and the reply below it, so that
# the bar's caption stays readable.
_SEGMENT_EDGE: Final = 12
# The distance of a pod's line from the pod and from a device, on a card with and without devices.
_GUTTER: Final = 9
_NARROW_GUTTER: Final = 5
# Two boxes need this much width in common for a straight line between them.
_MIN_COMMON_WIDTH: Final = 3 * _REPLY_SHIFT
# The place of a stage's number on the cables, as a share of their length.
_REQUEST_NUMBER_POSITION: Final = 0.2
_ROUTED_REQUEST_NUMBER_POSITION: Final = 0.55
_REPLY_NUMBER_POSITION: Final = 0.75


class Track(NamedTuple):
    """The geometry of one stage."""

    # The corners of the lines that the packet takes.
    lines: list[list[Point]]
    # The things that the stage reaches.
    boxes: list[Box]
    # What the stage's number stands beside.
    anchor: Box
    # A line to a box that the packet does not pass: a Service, which is only an address, or a pod
    # in the strip.
    aside: list[Point]


def tracks_of(path: ProbePath, layout: Layout) -> dict[int, Track]:
    """Return the tracks by the index of their stage, without those of machines that are gone."""
    # Stages that lead to the same pod or Service share one line.
    connect = functools.cache(layout.connect)
    pen = _Pen(layout, connect)
    tracks = {}
    for index, leg in enumerate(path.legs):
        if leg.kind == "send" or leg.is_back or leg.is_at_client:
            # This stage does not continue the line of the previous one.
            pen = _Pen(layout, connect)
        if track := pen.follow(leg):
            tracks[index] = track
    return tracks


class _Pen:
    """Follows one packet from box to box."""

    def __init__(self, layout: Layout, connect: Callable[[str, str], list[Point]]) -> None:
        self._layout = layout
        self._connect = connect
        # Where the packet is: its machine, and the last box that it has reached there.
        self._machine = ""
        self._box: Box | None = None

    def follow(self, leg: Leg) -> Track | None:
        """Return the track of the packet's next stage, or None if its machine is not on the map."""
        layout = self._layout
        shift = _REPLY_SHIFT if leg.is_back else 0
        lines: list[list[Point]] = []
        boxes: list[Box] = []
        last_cable: list[Point] = []
        for stop in leg.stops:
            box = self._box_of(stop)
            if self._machine and layout.card(stop.machine) != layout.card(self._machine):
                last_cable = self._cable_to(stop, box, shift)
                lines.append(last_cable)
                self._box = None
            self._machine = stop.machine
            if box is not None and box != self._box:
                if self._box is not None:
                    lines.append(self._join(self._box, box, shift))
                boxes.append(box)
                self._box = box
            in_strip = self._strip_box(stop.pod)
            if in_strip and in_strip not in boxes:
                boxes.append(in_strip)

        card = layout.find(key("machine", self._machine))
        if card is None:
            return None
        position = self._box or card
        if not boxes:
            boxes.append(position)
        if service := layout.boxes.get(leg.service):
            boxes.append(service)
        anchor, aside = self._anchor_and_aside(leg, position, last_cable)
        for line in lines:
            layout.space.add_line(line)
        return Track(
            lines=[line for line in lines if line], boxes=boxes, anchor=anchor, aside=aside
        )

    def _anchor_and_aside(
        self, leg: Leg, position: Box, cable: list[Point]
    ) -> tuple[Box, list[Point]]:
        """Return what a stage's number stands beside, and the line to that if it is elsewhere.

        ``position`` is where the stage ends.  The number of a drop at a Service or on a cable stays
        there.
        """
        layout = self._layout
        card = layout.card(self._machine)
        if service := layout.boxes.get(leg.service):
            anchor = position if leg.dropped else service
            return anchor, self._connect(card, leg.service)
        if cable and not leg.dropped and (leg.kind == "wire" or leg.is_back):
            if leg.is_back:
                share = _REPLY_NUMBER_POSITION
            elif isinstance(layout, FabricLayout):
                share = _ROUTED_REQUEST_NUMBER_POSITION
            else:
                share = _REQUEST_NUMBER_POSITION
            return Box.at(along(cable, share)), []
        last_pod = leg.stops[-1].pod
        if in_strip := self._strip_box(last_pod):
            return in_strip, self._connect(card, last_pod)
        return position, []

    def _strip_box(self, pod: str) -> Box | None:
        """Return the box of a pod if it is in the strip above the machines."""
        if pod in self._layout.inside:
            return None
        return self._layout.boxes.get(pod)

    def _box_of(self, stop: Stop) -> Box | None:
        """Return the box of a stop on its card, or the card itself if it shows no devices."""
        layout = self._layout
        if stop.pod in layout.inside:
            return layout.boxes[stop.pod]
        card = key("machine", stop.machine)
        parts = layout.parts.get(card)
        if not parts:
            return layout.find(card)
        if stop.is_veth and "bridge" in parts:
            return parts["bridge"].box
        if stop.device:
            return layout.device(stop.machine, stop.device)
        return None

    def _cable_to(self, stop: Stop, arrival: Box | None, shift: float) -> list[Point]:
        """Return the line along the cables to a stop's machine; ``arrival`` is the stop's box."""
        corners = self._layout.wire(self._machine, stop.machine, device=stop.device)
        if not corners:
            return []
        (start_x, start_y), *middle, (end_x, end_y) = corners
        # The cables end at the cards' edges, but the line continues up to the boxes on the cards.
        if self._box is not None:
            start_y = min(self._box.bottom, start_y)
        if arrival is not None:
            end_y = min(arrival.bottom, end_y)
        if isinstance(self._layout, FabricLayout):
            return beside([(start_x, start_y), *middle, (end_x, end_y)], shift * 0.75)
        segment_y = self._layout.lanes[-1].wire
        segment_edge = _SEGMENT_EDGE if shift else -_SEGMENT_EDGE
        line = [(start_x + shift, start_y)]
        for x, y in middle:
            offset = segment_edge if y == segment_y else shift
            line.append((x + shift, y + offset))
        return [*line, (end_x + shift, end_y)]

    def _join(self, start: Box, end: Box, shift: float) -> list[Point]:
        """Return the line between two boxes on one card."""
        if pod := self._pod_in(start):
            return self._line_from_pod(pod, end, shift)
        if pod := self._pod_in(end):
            return self._line_from_pod(pod, start, shift)[::-1]
        return _line_between_devices(start, end, shift)

    def _pod_in(self, box: Box) -> str:
        """Return the key of the pod that a box on a card shows, or ""."""
        for pod in self._layout.inside:
            if self._layout.boxes[pod] == box:
                return pod
        return ""

    def _line_from_pod(self, pod: str, end: Box, shift: float) -> list[Point]:
        """Return a line from a pod to a box; it leaves by the left side, as the pod's veth does."""
        layout = self._layout
        start = layout.boxes[pod]
        if layout.shows_veths:
            gutter_x = start.x - (_GUTTER + shift * 0.8)
        else:
            gutter_x = start.x - (_NARROW_GUTTER - shift / 3)
        to_gutter = [(start.x, start.cy - shift), (gutter_x, start.cy - shift)]
        if self._pod_in(end):
            return [*to_gutter, (gutter_x, end.cy - shift), (end.x, end.cy - shift)]
        if end.contains(start):
            # The end is a card without devices, so the line leads to the card's cable.
            cable_x = layout.port(layout.homes[pod], "nic")[0] + shift
            turn_y = end.bottom - _NARROW_GUTTER + shift / 3
            return [*to_gutter, (gutter_x, turn_y), (cable_x, turn_y), (cable_x, end.bottom)]
        if end.x <= gutter_x:
            # The bridge reaches below the gutter.
            return [*to_gutter, (gutter_x, end.y)]
        turn_y = end.y - _GUTTER + shift * 0.6
        return [*to_gutter, (gutter_x, turn_y), (end.cx - shift, turn_y), (end.cx - shift, end.y)]


def _line_between_devices(start: Box, end: Box, shift: float) -> list[Point]:
    """Return a line from the edge of one box to the edge of another, or none if they overlap."""
    if end.y >= start.bottom:
        return _vertical_line(start, end, start_y=start.bottom, end_y=end.y, shift=shift)
    if start.y >= end.bottom:
        return _vertical_line(start, end, start_y=start.y, end_y=end.bottom, shift=shift)
    if end.x >= start.right:
        return [(start.right, start.cy + shift), (end.x, end.cy + shift)]
    if start.x >= end.right:
        return [(start.x, start.cy + shift), (end.right, end.cy + shift)]
    return []


def _vertical_line(
    start: Box, end: Box, *, start_y: float, end_y: float, shift: float
) -> list[Point]:
    """Return a line between two boxes above each other: a straight one, or one with a step."""
    common_left, common_right = max(start.x, end.x), min(start.right, end.right)
    if common_right - common_left >= _MIN_COMMON_WIDTH:
        start_x = end_x = (common_left + common_right) / 2
    else:
        start_x, end_x = (start.x + start.right) / 2, (end.x + end.right) / 2
    line = [(start_x + shift, start_y)]
    if start_x != end_x:
        middle_y = (start_y + end_y) / 2
        line += (start_x + shift, middle_y), (end_x + shift, middle_y)
    return [*line, (end_x + shift, end_y)]
