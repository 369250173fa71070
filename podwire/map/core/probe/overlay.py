"""Draws the path of a probe on the map: a line, numbered stages, and the drop with its cause.

The viewer can step through the stages.  The *current* stage is then emphasized and gets a note with
its summary, and the others are styled as *past* or *future*.
"""

from __future__ import annotations

import functools
import itertools
import math
import textwrap
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.map.core.element import element
from podwire.map.core.probe.placement import Track, tracks_of
from podwire.map.core.scene import Box
from podwire.map.core.scene.geometry import rounded
from podwire.map.core.scene.picture import LABELS
from podwire.map.core.scene.space import MARK_OVERLAP
from podwire.map.core.scene.typography import width_of
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.map.core.element import Element
    from podwire.map.core.probe.legs import Leg, ProbePath
    from podwire.map.core.scene import Layout
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.space import Space

# A longer path numbers only the first stage on each machine, the last, the current and drops.
MAX_BADGES: Final = 12
# A path through more machines than that numbers this many at each of its ends.
_BADGES_AT_ENDS: Final = 3
_BADGE_RADIUS: Final = 11
_STOP_SIGN_RADIUS: Final = 13
# How far a badge or a stop sign may move to find room.
_MARK_REACH: Final = 300
# The mark of a part that is this near to its card's lower edge goes below the card.
_NEAR_LOWER_EDGE: Final = 10
_RING_GAP: Final = 2
# Shorter lines have no room for an arrowhead.
_MIN_ARROW_LINE: Final = 24
_REQUEST_ARROW_SIZE: Final = 7
_REPLY_ARROW_SIZE: Final = 5
# The columns and lines of a note.  The first shape that finds room within the first reach is used,
# or else the first one within the second reach.
_NOTE_SHAPES: Final = ((42, 5), (64, 3), (64, 2), (100, 2), (110, 1), (60, 1))
_NOTE_REACHES: Final = (300, 900)
_NOTE_FONT_SIZE: Final = 13
_NOTE_LINE_HEIGHT: Final = 16
# What a note's box adds to the width and to the height of its text.
_NOTE_PADDING_WIDTH: Final = 26
_NOTE_PADDING_HEIGHT: Final = 5


def overlay_of(path: ProbePath, step: int | None = None) -> Callable[[Layout], Element]:
    """Return the overlay for ``draw``; ``step`` is the index of the current stage, if any."""
    if step not in range(len(path.legs)):
        step = None
    return functools.partial(_draw, path, step)


def _draw(path: ProbePath, step: int | None, layout: Layout) -> Element:
    # A file has several overlays, of which one is visible at a time, so each gets a copy of the
    # free space.
    space = replace(layout.space)
    layout = replace(layout, space=space)
    tracks = tracks_of(path, layout)

    # The centers of the stop signs and of the badges, by the index of their stage.  Drops choose
    # first, so that no badge pushes one beside another pod.
    drop_spots = {}
    for index, track in tracks.items():
        if path.legs[index].dropped:
            drop_spots[index] = _reserve_beside(track.anchor, _STOP_SIGN_RADIUS, space)
    badge_spots = {}
    for index in _numbered_stages(path, list(tracks), step):
        anchor = Box.at(drop_spots[index]) if index in drop_spots else tracks[index].anchor
        badge_spots[index] = _reserve_beside(anchor, _BADGE_RADIUS, space)

    drops = _drops(path, drop_spots, space)
    current_note = None
    if step is not None and step in badge_spots and step not in drop_spots:
        current_note = _note(f"{step + 1}.", path.legs[step].summary, badge_spots[step], space)
    badges = []
    for index, spot in sorted(badge_spots.items()):
        badges.append(badge(path.legs[index], index, spot, _progress(index, step)))
    return element(
        "g",
        _missed_target(path, tracks, layout) if drops else None,
        *_legs(path, tracks, step),
        LABELS,
        *drops,
        current_note,
        *badges,
        class_="probe-way",
    )


def _progress(index: int, step: int | None) -> str:
    """Return the style of a stage in relation to the current one."""
    if step is None:
        return ""
    if index == step:
        return "current"
    return "past" if index < step else "future"


def _numbered_stages(path: ProbePath, drawn: list[int], step: int | None) -> list[int]:
    """Return the ``drawn`` stages that get a badge, in the order in which these choose a place."""
    if len(drawn) <= MAX_BADGES:
        return drawn
    # The first stage at each machine and Service; the whole way back counts as one place.
    first_by_place: dict[str, int] = {}
    for index in drawn:
        leg = path.legs[index]
        place = "" if leg.is_back else leg.service or leg.stops[-1].machine
        first_by_place.setdefault(place, index)
    numbered = list(first_by_place.values())
    if len(numbered) > MAX_BADGES:
        # The numbers of so many relays would be pushed away from their machines.
        numbered = numbered[:_BADGES_AT_ENDS] + numbered[-_BADGES_AT_ENDS:]
    of_request = [index for index in drawn if not path.legs[index].is_back]
    numbered += of_request[-1:]
    numbered += [index for index in drawn if path.legs[index].dropped]
    if step is not None and step in drawn:
        # The current stage is last, so that stepping moves no other badge.
        numbered.append(step)
    return list(dict.fromkeys(numbered))


def _reserve_beside(anchor: Box, radius: float, space: Space) -> Point:
    """Reserve a square at an edge of a box, or on a point, and return its center."""
    spots = _spots_beside(anchor, radius, space)
    box = space.reserve((2 * radius, 2 * radius), spots, reach=_MARK_REACH, overlap=MARK_OVERLAP)
    if box is None:
        return anchor.cx, anchor.cy
    return box.cx, box.cy


def _spots_beside(anchor: Box, radius: float, space: Space) -> list[Point]:
    """Return the centers at which a mark touches a box from outside, in the order of preference."""
    is_point = not anchor.w
    distance = 0 if is_point else radius - MARK_OVERLAP + 0.1
    # Next to a pod or a device, the nearest free place is outside its card.
    card = None if is_point else _card_around(anchor, space)
    if card is None:
        return [
            (anchor.x - distance, anchor.cy),
            (anchor.right + distance, anchor.cy),
            (anchor.cx, anchor.bottom + distance),
            (anchor.cx, anchor.y - distance),
        ]
    if card.bottom - anchor.bottom < _NEAR_LOWER_EDGE:
        return [(anchor.cx, card.bottom + distance)]
    return [(card.x - distance, anchor.cy), (card.right + distance, anchor.cy)]


def _card_around(box: Box, space: Space) -> Box | None:
    for card in space.cards:
        if card != box and card.contains(box):
            return card
    return None


def _legs(path: ProbePath, tracks: Mapping[int, Track], step: int | None) -> list[Element]:
    """Draw the lines and rings of all stages, from the bottom to the top."""
    reached: set[Box] = set()
    for track in tracks.values():
        reached.update(track.boxes)
    # A card has no ring if something on it has one.
    ringed = {box for box in reached if not any(map(box.contains, reached - {box}))}
    # The request is drawn over the reply, and the current stage over both.
    order = sorted(tracks, key=lambda index: (index == step, -index))
    return [
        _leg(path.legs[index], tracks[index], _progress(index, step), ringed) for index in order
    ]


def _leg(leg: Leg, track: Track, progress: str, ringed: set[Box]) -> Element:
    shapes: list[Element | None] = []
    # The reply passes the same boxes as the request, which has ringed them already.
    if not leg.is_back or progress == "current":
        shapes += [_ring(box, "probe-ring") for box in track.boxes if box in ringed]
    line_data = list(map(rounded, track.lines))
    for style in ("probe-halo", "probe-line"):
        for data in line_data:
            shapes.append(element("path", d=data, class_=style))
    arrow_size = _REPLY_ARROW_SIZE if leg.is_back else _REQUEST_ARROW_SIZE
    for line in track.lines:
        shapes.append(_arrowhead(line, arrow_size))
    if track.aside:
        shapes.append(element("path", d=rounded(track.aside), class_="probe-lookup"))
    style = "probe-leg probe-back" if leg.is_back else "probe-leg"
    return element("g", *shapes, class_=join_present(" ", style, progress))


def _missed_target(path: ProbePath, tracks: Mapping[int, Track], layout: Layout) -> Element | None:
    """Return a ring around the target of a dropped probe, unless the probe came that far."""
    target = layout.find(path.target)
    if target is None or any(target in track.boxes for track in tracks.values()):
        return None
    return _ring(target, "probe-ring missed")


def _drops(path: ProbePath, spots: Mapping[int, Point], space: Space) -> list[Element]:
    """Draw a stop sign for each drop, and the probe's cause beside the last one."""
    drops = []
    for index, spot in spots.items():
        leg = path.legs[index]
        note = None
        # There are two drops if a failed lookup is followed by the path of its lost query.
        if index == max(spots):
            lead = "Failed:" if leg.is_at_client else "Dropped:"
            note = _note(lead, path.cause or leg.summary, spot, space)
        drops.append(element("g", note, _stop_sign(spot), class_="probe-drop"))
    return drops


def _polygon(points: Sequence[Point], style: str | None = None) -> Element:
    return element("polygon", points=" ".join(f"{x:.1f},{y:.1f}" for x, y in points), class_=style)


def _ring(box: Box, style: str) -> Element:
    ring = box.grown(_RING_GAP)
    return element("rect", x=ring.x, y=ring.y, rx=7, class_=style, width=ring.w, height=ring.h)


def _arrowhead(line: Sequence[Point], size: float) -> Element | None:
    """Return an arrowhead on a line's longest part, if that is long enough."""
    start, end = max(itertools.pairwise(line), key=lambda part: math.dist(*part))
    length = math.dist(start, end)
    if length < _MIN_ARROW_LINE:
        return None
    (x1, y1), (x2, y2) = start, end
    # (dx, dy) leads from the arrowhead's center, at 70 % of the part, to its tip.
    dx, dy = (x2 - x1) / length * size, (y2 - y1) / length * size
    x, y = x1 * 0.3 + x2 * 0.7, y1 * 0.3 + y2 * 0.7
    corners = ((x + dx, y + dy), (x - dx - dy, y - dy + dx), (x - dx + dy, y - dy - dx))
    return _polygon(corners, "probe-arrow")


def badge(leg: Leg, index: int, spot: Point, progress: str = "") -> Element:
    """Return the number of a stage; it is square, unlike the number of a finding."""
    x, y = spot
    radius = _BADGE_RADIUS
    style = join_present(" ", "probe-badge", progress)
    if leg.dropped:
        style += " dropped"
    return element(
        "g",
        element("title", f"{index + 1}. {leg.kind}: {leg.summary}"),
        element("rect", x=x - radius, y=y - radius, width=2 * radius, height=2 * radius, rx=6),
        element("text", str(index + 1), x=x, y=y + radius * 0.41),
        class_=style,
        data_step=str(index),
        data_kind=leg.kind,
    )


def _stop_sign(spot: Point) -> Element:
    """Return an octagon with a cross."""
    x, y = spot
    radius = _STOP_SIGN_RADIUS
    corners = []
    for corner in range(8):
        angle = math.tau * (corner + 0.5) / 8
        corners.append((x + radius * math.cos(angle), y + radius * math.sin(angle)))
    arm = 5
    falling = rounded([(x - arm, y - arm), (x + arm, y + arm)])
    rising = rounded([(x + arm, y - arm), (x - arm, y + arm)])
    return element("g", _polygon(corners), element("path", d=falling + rising))


def _note(lead: str, text: str, spot: Point, space: Space) -> Element | None:
    """Return a box of text as near to a spot as there is room; ``lead`` is its bold first word."""
    for reach, (columns, max_lines) in itertools.product(_NOTE_REACHES, _NOTE_SHAPES):
        lines = textwrap.wrap(
            f"{lead} {text}", columns, max_lines=max_lines, placeholder=" …", break_on_hyphens=False
        )
        width = max(width_of(line, _NOTE_FONT_SIZE) for line in lines) + _NOTE_PADDING_WIDTH
        height = len(lines) * _NOTE_LINE_HEIGHT + _NOTE_PADDING_HEIGHT
        if box := space.reserve((width, height), [spot], reach=reach):
            return _draw_note(lead, lines, box)
    return None


def _draw_note(lead: str, lines: Sequence[str], box: Box) -> Element:
    rows = []
    for number, line in enumerate(lines, start=1):
        content: list[Element | str] = [line]
        if number == 1:
            content = [element("tspan", lead, class_="lead"), line.removeprefix(lead)]
        baseline = box.y - 1.5 + number * _NOTE_LINE_HEIGHT
        rows.append(element("text", *content, x=box.x + 8, y=baseline))
    background = element("rect", x=box.x, y=box.y, width=box.w, height=box.h, rx=6)
    return element("g", background, *rows, class_="probe-note")
