"""Draws the path of a probe on the map: a line, numbered stages, and the drop with its cause."""

from __future__ import annotations

import functools
import itertools
import math
import textwrap
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.probe.placement import Space, Track, tracks_of
from podwire.emulator.map.core.scene import Box
from podwire.emulator.map.core.scene.geometry import rounded, width_of
from podwire.emulator.map.core.scene.picture import LABELS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.probe.legs import Leg, ProbePath
    from podwire.emulator.map.core.scene import Layout
    from podwire.emulator.map.core.scene.geometry import Point

_BADGE_RADIUS: Final = 11
_CURRENT_RADIUS: Final = 15
_DROP_RADIUS: Final = 14
_RING_GAP: Final = 2
# Shorter lines have no room for an arrowhead.
_MIN_ARROW_LINE: Final = 24
_NOTE_COLUMNS: Final = 42
_MAX_NOTE_LINES: Final = 5
_LINE_HEIGHT: Final = 17


def overlay_of(path: ProbePath, step: int | None = None) -> Callable[[Layout], Element]:
    """Return the overlay for ``draw``; ``step`` is the index of the stage to emphasize."""
    return functools.partial(_draw, path, step if step in range(len(path.legs)) else None)


def _draw(path: ProbePath, step: int | None, layout: Layout) -> Element:
    tracks = tracks_of(path, layout)
    space = Space(layout, tracks)
    legs, badges, marks = [], [], []
    # Drops choose first, so that no number pushes one beside another pod.
    drops = {
        index: space.beside(track.anchor, _DROP_RADIUS)
        for index, track in tracks.items()
        if path.legs[index].dropped
    }
    spots: dict[int, Point] = {}
    for index, track in tracks.items():
        leg, state, anchor = path.legs[index], _state(index, step), track.anchor
        if leg.dropped:
            x, y = drops[index]
            anchor = Box(x - _DROP_RADIUS, y - _DROP_RADIUS, 2 * _DROP_RADIUS, 2 * _DROP_RADIUS)
        spots[index] = space.beside(anchor, _BADGE_RADIUS + 1)
        legs.append(_leg(leg, track, state))
        badges.append(badge(leg, index, spots[index], state))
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


def _state(index: int, step: int | None) -> str:
    if step is None:
        return ""
    if index == step:
        return "current"
    return "past" if index < step else "future"


def _leg(leg: Leg, track: Track, state: str) -> Element:
    has_rings = not leg.is_back or state == "current"
    parts = [_ring(box) for box in track.boxes if has_rings]
    parts += [element("path", d=_path_data(line), class_="probe-halo") for line in track.lines]
    parts += [element("path", d=_path_data(line), class_="probe-line") for line in track.lines]
    for line in track.lines:
        parts += _arrow(line, size=5 if leg.is_back else 7)
    if track.aside:
        parts.append(element("path", d=_path_data(track.aside), class_="probe-lookup"))
    classes = ("probe-leg", "probe-back" if leg.is_back else "", state)
    return element("g", *parts, class_=" ".join(filter(None, classes)))


def _path_data(points: Sequence[Point]) -> str:
    return rounded(points, 8)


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
    x, y = spot
    radius = _CURRENT_RADIUS if state == "current" else _BADGE_RADIUS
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
    cross = _path_data(((x - 5, y - 5), (x + 5, y + 5))) + _path_data(
        ((x + 5, y - 5), (x - 5, y + 5))
    )
    return element("g", _polygon(corners), element("path", d=cross))


def _note(lead: str, text: str, spot: Point, space: Space) -> Element:
    """Return a box of text near a spot, with a line to it."""
    lines = textwrap.wrap(
        f"{lead} {text}",
        _NOTE_COLUMNS,
        max_lines=_MAX_NOTE_LINES,
        placeholder=" …",
        break_on_hyphens=False,
    )
    width = max(width_of(line, 13) for line in lines) + 22
    box = space.near(spot, width, len(lines) * _LINE_HEIGHT + 11)
    first = element("tspan", lead, class_="lead"), lines[0].removeprefix(lead)
    contents = [first, *((line,) for line in lines[1:])]
    rows = [
        element("text", *parts, x=box.x + 8, y=box.y + 1 + row * _LINE_HEIGHT)
        for row, parts in enumerate(contents, 1)
    ]
    edge = min(max(spot[0], box.x), box.right), min(max(spot[1], box.y), box.bottom)
    return element(
        "g",
        element("line", x1=spot[0], y1=spot[1], x2=edge[0], y2=edge[1]),
        element("rect", x=box.x, y=box.y, width=box.w, height=box.h, rx=6),
        *rows,
        class_="probe-note",
    )
