"""Draws the path of a probe on the map: a line, numbered stages, and the drop with its cause."""

from __future__ import annotations

import functools
import itertools
import math
import textwrap
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.probe.placement import Track, tracks_of
from podwire.emulator.map.core.scene import Box
from podwire.emulator.map.core.scene.geometry import rounded, width_of
from podwire.emulator.map.core.scene.picture import LABELS
from podwire.emulator.map.core.scene.space import EDGE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.probe.legs import Leg, ProbePath
    from podwire.emulator.map.core.scene import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.scene.space import Space

_BADGE_RADIUS: Final = 11
_DROP_RADIUS: Final = 12
_RING_GAP: Final = 2
# Shorter lines have no room for an arrowhead.
_MIN_ARROW_LINE: Final = 24
# The columns and lines of a note; the first shape that finds room is used.
_NOTE_SHAPES: Final = ((42, 5), (64, 3), (64, 2), (100, 2), (110, 1), (60, 1))
_NOTE_REACHES: Final = (300, 900)
# A longer path numbers only the first stage on each machine, the last, the current and drops.
MAX_BADGES: Final = 12
# A path through more machines than that numbers this many at each of its ends.
_BADGES_AT_ENDS: Final = 3
_LINE_HEIGHT: Final = 16


def overlay_of(path: ProbePath, step: int | None = None) -> Callable[[Layout], Element]:
    """Return the overlay for ``draw``; ``step`` is the index of the stage to emphasize."""
    return functools.partial(_draw, path, step if step in range(len(path.legs)) else None)


def _draw(path: ProbePath, step: int | None, layout: Layout) -> Element:
    # A file has several overlays, of which one is visible at a time.
    layout = replace(layout, space=replace(layout.space))
    tracks, space = tracks_of(path, layout), layout.space
    reached = {box for track in tracks.values() for box in track.boxes}
    # A card has no ring if something on it has one.
    ringed = {box for box in reached if sum(map(box.contains, reached)) == 1}
    legs = [_leg(path.legs[i], track, _state(i, step), ringed) for i, track in tracks.items()]
    # Drops choose first, so that no number pushes one beside another pod.
    drops = {
        index: _beside(track.anchor, _DROP_RADIUS + 1, space)
        for index, track in tracks.items()
        if path.legs[index].dropped
    }
    spots: dict[int, Point] = {}
    for index in _numbered(path, [*tracks], step):
        anchor = Box(*drops[index], 0, 0) if index in drops else tracks[index].anchor
        spots[index] = _beside(anchor, _BADGE_RADIUS, space)
    badges = [badge(path.legs[i], i, spots[i], _state(i, step)) for i in sorted(spots)]
    marks: list[Element | None] = []
    for index, spot in drops.items():
        leg = path.legs[index]
        lead = "Failed:" if leg.is_at_client else "Dropped:"
        # A failed lookup is followed by the path of its lost query.
        note = _note(lead, path.cause or leg.summary, spot, space) if index == max(drops) else None
        marks.append(element("g", note, _stop_sign(spot), class_="probe-drop"))
    if step is not None and step in spots and step not in drops:
        marks.append(_note(f"{step + 1}.", path.legs[step].summary, spots[step], space))
    target = layout.find(path.target) if drops and path.target else None
    is_missed = target is not None and not any(target in each.boxes for each in tracks.values())
    missed = _ring(target, "probe-ring missed") if target and is_missed else None
    # The request is drawn over the reply, and the current stage over both.
    order = sorted(zip(tracks, legs, strict=True), key=lambda pair: (pair[0] == step, -pair[0]))
    lines = (drawn for _, drawn in order)
    return element("g", missed, *lines, LABELS, *marks, *badges, class_="probe-way")


def _numbered(path: ProbePath, drawn: list[int], step: int | None) -> list[int]:
    """Return the stages that get a number; the current one is last, so that no other moves."""
    if len(drawn) <= MAX_BADGES:
        return drawn
    firsts: dict[str, int] = {}
    for index in drawn:
        leg = path.legs[index]
        firsts.setdefault("" if leg.is_back else leg.service or leg.stops[-1].machine, index)
    marked = list(firsts.values())
    if len(marked) > MAX_BADGES:
        # The numbers of so many relays would be pushed away from their machines.
        marked = marked[:_BADGES_AT_ENDS] + marked[-_BADGES_AT_ENDS:]
    last = [index for index in drawn if not path.legs[index].is_back][-1:]
    drops = (index for index in drawn if path.legs[index].dropped)
    return [*dict.fromkeys((*marked, *last, *drops, *(each for each in drawn if each == step)))]


def _beside(anchor: Box, radius: float, space: Space) -> Point:
    """Reserve a square at an edge of a box, or on a point, and return its center."""
    out = radius - EDGE + 0.1 if anchor.w else 0
    spots = [(anchor.x - out, anchor.cy), (anchor.right + out, anchor.cy)]
    spots += [(anchor.cx, anchor.bottom + out), (anchor.cx, anchor.y - out)]
    # Next to a pod or a device, the nearest free place is outside its card.
    card = next((each for each in space.cards if each.contains(anchor) and each != anchor), None)
    if card and anchor.w:
        spots = [(card.x - out, anchor.cy), (card.right + out, anchor.cy)]
        spots = [(anchor.cx, card.bottom + out)] if card.bottom - anchor.bottom < 10 else spots
    box = space.reserve((2 * radius, 2 * radius), spots, 300, EDGE) or anchor
    return box.cx, box.cy


def _state(index: int, step: int | None) -> str:
    if step is None:
        return ""
    if index == step:
        return "current"
    return "past" if index < step else "future"


def _leg(leg: Leg, track: Track, state: str, ringed: set[Box]) -> Element:
    has_rings = not leg.is_back or state == "current"
    parts = [_ring(box) for box in track.boxes if has_rings and box in ringed]
    parts += [element("path", d=rounded(line), class_="probe-halo") for line in track.lines]
    parts += [element("path", d=rounded(line), class_="probe-line") for line in track.lines]
    for line in track.lines:
        parts += _arrow(line, size=5 if leg.is_back else 7)
    if track.aside:
        parts.append(element("path", d=rounded(track.aside), class_="probe-lookup"))
    classes = ("probe-leg", "probe-back" if leg.is_back else "", state)
    return element("g", *parts, class_=" ".join(filter(None, classes)))


def _polygon(points: Sequence[Point], name: str | None = None) -> Element:
    return element("polygon", points=" ".join(f"{x:.1f},{y:.1f}" for x, y in points), class_=name)


def _ring(box: Box, name: str = "probe-ring") -> Element:
    gap = _RING_GAP
    size = {"width": box.w + 2 * gap, "height": box.h + 2 * gap}
    return element("rect", x=box.x - gap, y=box.y - gap, rx=7, class_=name, **size)


def _arrow(line: Sequence[Point], size: float) -> Iterator[Element]:
    """Yield an arrowhead on a line's longest part, if it is long enough."""
    start, end = max(itertools.pairwise(line), key=lambda part: math.dist(*part))
    length = math.dist(start, end)
    if length >= _MIN_ARROW_LINE:
        dx, dy = ((end[axis] - start[axis]) / length * size for axis in (0, 1))
        x, y = (start[axis] * 0.3 + end[axis] * 0.7 for axis in (0, 1))
        corners = ((x + dx, y + dy), (x - dx - dy, y - dy + dx), (x - dx + dy, y - dy - dx))
        yield _polygon(corners, "probe-arrow")


def badge(leg: Leg, index: int, spot: Point, state: str = "") -> Element:
    """Return the number of a stage; it is square, unlike the number of a finding."""
    (x, y), radius = spot, _BADGE_RADIUS
    return element(
        "g",
        element("title", f"{index + 1}. {leg.kind}: {leg.summary}"),
        element("rect", x=x - radius, y=y - radius, width=2 * radius, height=2 * radius, rx=6),
        element("text", str(index + 1), x=x, y=y + radius * 0.41),
        class_=" ".join(filter(None, ("probe-badge", state, "dropped" if leg.dropped else ""))),
        data_step=str(index),
        data_kind=leg.kind,
    )


def _stop_sign(spot: Point) -> Element:
    x, y = spot
    angles = (math.tau * (corner + 0.5) / 8 for corner in range(8))
    radius = _DROP_RADIUS + 1
    corners = [(x + radius * math.cos(each), y + radius * math.sin(each)) for each in angles]
    cross = rounded(((x - 5, y - 5), (x + 5, y + 5))) + rounded(((x + 5, y - 5), (x - 5, y + 5)))
    return element("g", _polygon(corners), element("path", d=cross))


def _note(lead: str, text: str, spot: Point, space: Space) -> Element | None:
    """Return a box of text as near to a spot as there is room."""
    for reach, (columns, most) in itertools.product(_NOTE_REACHES, _NOTE_SHAPES):
        lines = textwrap.wrap(
            f"{lead} {text}", columns, max_lines=most, placeholder=" …", break_on_hyphens=False
        )
        width = max(width_of(line, 13) for line in lines) + 26
        if box := space.reserve((width, len(lines) * _LINE_HEIGHT + 5), [spot], reach):
            break
    else:
        return None
    first = element("tspan", lead, class_="lead"), lines[0].removeprefix(lead)
    contents = [first, *((line,) for line in lines[1:])]
    rows = [
        element("text", *parts, x=box.x + 8, y=box.y - 1.5 + row * _LINE_HEIGHT)
        for row, parts in enumerate(contents, 1)
    ]
    return element(
        "g",
        element("rect", x=box.x, y=box.y, width=box.w, height=box.h, rx=6),
        *rows,
        class_="probe-note",
    )
