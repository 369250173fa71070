"""Checks that a picture of the map is legible, from the geometry of its SVG elements alone.

It shares no code with the map.  The widths of texts are those of DejaVu Sans, the widest of the
usual interface fonts; ``tests/e2e/cli/test_map_geometry.py`` compares them with Chromium's.
"""

from __future__ import annotations

import itertools
import math
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

Point = tuple[float, float]
# ``[tag, attributes, children]``, as the page receives it.
Tree = list[Any]

# What the page leaves for the picture in a window of 1280 x 720.
AREA: Final = (960, 556)
MIN_FONT_SIZE: Final = 12
# A mark may cover this much of a card's edge, and a line may run along it.
CARD_EDGE: Final = 4.5
# Upper bounds in hundredths of the font size: regular, bold, and the characters.
_WIDTHS: Final = (
    (28, 35, "'ijl"),
    (32, 38, "IJ ,.·"),
    (34, 40, "/:;\\|"),
    (37, 44, "f-"),
    (40, 48, "()[]t"),
    (42, 50, "!r"),
    (55, 60, '"*_`?szc–'),
    (60, 68, "LFkvxy"),
    (62, 70, "aeo"),
    (64, 70, "$0123456789ET"),
    (64, 74, "PYSbdghnpqu{}"),
    (70, 78, "KABCRVXZ"),
    (79, 86, "UHNDGOQ"),
    (84, 93, "&w#+<=>^~✕→↔±"),
    (100, 100, "M@…"),
    (100, 111, "%mW"),
)
_BY_CHARACTER: Final = {each: widths for *widths, group in _WIDTHS for each in group}
_SIZES: Final = {"large": 16, "medium": 14, "probe-badge": 13, "probe-note": 13}
# The groups whose first shape hides what is below it.
_LABELS: Final = frozenset(("pill", "mark", "broken", "probe-badge", "probe-note", "probe-drop"))
_CARDS: Final = frozenset(("machine", "pod", "service", "device"))
_NOT_LINES: Final = frozenset(("glyph", "body", "reach", "head"))
_ARGUMENTS: Final = {"M": 2, "L": 2, "H": 1, "V": 1, "Q": 4, "C": 6, "A": 7, "Z": 0}


class Rect(NamedTuple):
    """A rectangle, by its edges."""

    left: float
    top: float
    right: float
    bottom: float

    def inset(self, by: float) -> Rect:
        return Rect(self.left + by, self.top + by, self.right - by, self.bottom - by)

    def has(self, point: Point) -> bool:
        return self.left < point[0] < self.right and self.top < point[1] < self.bottom

    def holds(self, other: Rect) -> bool:
        return self.inset(-0.6).has(other[:2]) and self.inset(-0.6).has(other[2:])

    def meets(self, other: Rect) -> bool:
        across = self.left < other.right and other.left < self.right
        return across and self.top < other.bottom and other.top < self.bottom

    def is_crossed(self, start: Point, end: Point) -> bool:
        """Whether a straight line has a point inside."""
        left, top, right, bottom = self
        (x, y), (to_x, to_y) = start, end
        is_beside = x <= left >= to_x or x >= right <= to_x
        if is_beside or y <= top >= to_y or y >= bottom <= to_y:
            return False  # both ends are beyond one edge, as with most lines
        enter, leave = 0.0, 1.0
        for at, to, low, high in zip(start, end, self[:2], self[2:], strict=True):
            if at != to:
                first, last = sorted(((low - at) / (to - at), (high - at) / (to - at)))
                enter, leave = max(enter, first), min(leave, last)
            elif not low < at < high:
                return False
        return enter < leave


class Shape(NamedTuple):
    """Something that is drawn; ``order`` rises toward the viewer."""

    name: str
    box: Rect
    order: int
    # The card or label that it is part of.
    owner: Shape | None = None
    size: float = 0
    points: tuple[Point, ...] = ()


@dataclass
class Shapes:
    """The parts of a picture."""

    texts: list[Shape] = field(default_factory=list)
    glyphs: list[Shape] = field(default_factory=list)
    cards: list[Shape] = field(default_factory=list)
    labels: list[Shape] = field(default_factory=list)
    lines: list[Shape] = field(default_factory=list)
    # The labels, their copies above a probe's line, and the segment.
    covers: list[Shape] = field(default_factory=list)


def _around(points: list[Point]) -> Rect:
    xs, ys = zip(*points, strict=True)
    return Rect(min(xs), min(ys), max(xs), max(ys))


def _strokes(data: str) -> list[list[Point]]:
    """Return the points of each part of a path; curves are sampled."""
    strokes: list[list[Point]] = []
    at = (0.0, 0.0)
    for letter, rest in re.findall(r"([A-Za-z])([^A-Za-z]*)", data):
        kind, numbers = letter.upper(), [float(each) for each in re.findall(r"-?[\d.]+", rest)]
        assert len(numbers) == _ARGUMENTS[kind], f"cannot read the path {data}"
        x, y = at if letter.islower() else (0, 0)
        if kind in "HV":
            given = [(x + numbers[0], at[1]) if kind == "H" else (at[0], y + numbers[0])]
        else:
            pairs = numbers[-2:] if kind == "A" else numbers
            given = [(x + dx, y + dy) for dx, dy in zip(pairs[::2], pairs[1::2], strict=True)]
        if kind == "M":
            strokes.append([])
        strokes[-1] += [_on_curve([at, *given], n / 8) for n in range(1, 9)] if given[1:] else given
        at = strokes[-1][-1]
    return strokes


def _on_curve(points: list[Point], t: float) -> Point:
    while points[1:]:
        pairs = itertools.pairwise(points)
        points = [(x1 + (x2 - x1) * t, y1 + (y2 - y1) * t) for (x1, y1), (x2, y2) in pairs]
    return points[0]


def _outline(tag: str, given: dict[str, str]) -> Rect:
    if tag == "rect":
        x, y, width, height = (float(given[each]) for each in ("x", "y", "width", "height"))
        return Rect(x, y, x + width, y + height)
    if tag == "circle":
        x, y, radius = (float(given[each]) for each in ("cx", "cy", "r"))
        return Rect(x, y, x, y).inset(-radius)
    data = "M" + given["points"].replace(" ", "L") if tag == "polygon" else given["d"]
    return _around([*itertools.chain(*_strokes(data))])


def _runs(node: Tree | str, *, is_bold: bool) -> Iterator[tuple[str, bool]]:
    if isinstance(node, str):
        yield node, is_bold
    else:
        for child in node[2]:
            yield from _runs(child, is_bold=is_bold or node[1].get("class") == "lead")


def _text(node: Tree, styles: set[str], order: int, owner: Shape | None) -> Shape:
    size = float(node[1].get("font-size") or max(_SIZES.get(each, 12) for each in (*styles, "")))
    runs = [*_runs(node, is_bold=not styles.isdisjoint(("strong", "probe-badge")))]
    widths = (_BY_CHARACTER.get(each, (100, 100))[bold] for run, bold in runs for each in run)
    width = sum(widths) * size / 100
    share = 0.5 if styles & {"middle", "probe-badge"} else 1 if "end" in styles else 0
    x, y = float(node[1]["x"]) - share * width, float(node[1]["y"])
    box = Rect(x, y - 0.76 * size, x + width, y + 0.22 * size)
    return Shape("".join(run for run, _ in runs), box, order, owner, size)


def shapes_of(scene: Tree) -> Shapes:
    """Collect the parts of an ``svg`` element."""
    found, counter = Shapes(), itertools.count()

    def visit(node: Tree, inherited: set[str], owner: Shape | None) -> None:
        tag, given, children = node
        assert "transform" not in given, "the checker does not apply transforms"
        own, order = set(given.get("class", "").split()), next(counter)
        styles, children = inherited | own, [e for e in children if not isinstance(e, str)]
        is_copy = "labels" in styles
        if tag == "g" and (own & (_LABELS | _CARDS) or own & {"segment"}):
            owner = _plate(node, order)
            found.covers += [] if own & _CARDS else [owner]
            if not is_copy and "segment" not in own:
                (found.labels if own & _LABELS else found.cards).append(owner)
        elif tag == "text":
            shape = _text(node, styles, order, owner)
            if "wire-label" in styles:
                found.covers.append(shape._replace(box=shape.box.inset(-3)))
            found.texts += [shape] if shape.name and not is_copy else []
        elif tag == "path" and "glyph" in own and not is_copy:
            x, y = _strokes(given["d"])[0][0]
            found.glyphs.append(Shape("a glyph", Rect(x, y, x, y).inset(-4), order, owner))
        elif tag == "path" and not own & _NOT_LINES and not styles & _LABELS:
            name = " ".join(sorted(styles - {"scene"}))
            for points in _strokes(given["d"]):
                found.lines.append(Shape(name, _around(points), order, points=tuple(points)))
        for child in children:
            visit(child, styles, owner)

    visit(scene, set(), None)
    return found


def _plate(group: Tree, order: int) -> Shape:
    """Return the outline of a card or a label."""
    _, given, children = group
    shapes = [each for each in children if each[0] != "title" and each[1].get("class") != "stack"]
    tag, outline, _ = shapes[-1][2][0] if "probe-drop" in given["class"] else shapes[0]
    words = (run for each in children if each[0] == "text" for run, _ in _runs(each, is_bold=False))
    name = given.get("data-key") or f"{given['class']} {' '.join(words)}".strip()
    return Shape(name, _outline(tag, outline), order)


def _passes_through(line: Shape, card: Shape) -> bool:
    """Whether a line is inside a card, other than on its way to something on that card."""
    inner, parts = card.box.inset(CARD_EDGE / 2), [*itertools.pairwise(line.points)]
    for _ in range(2):
        is_inside = bool(parts) and inner.has(parts[0][0])
        while is_inside and parts:
            is_inside = inner.has(parts.pop(0)[1])
        parts = [(end, start) for start, end in reversed(parts)]
    return any(itertools.starmap(inner.is_crossed, parts))


def _line_problems(line: Shape, found: Shapes) -> Iterator[str]:
    reach = line.box.inset(-0.1)
    for card in found.cards:
        if reach.meets(card.box) and _passes_through(line, card):
            yield f"the line {line.name!r} runs through {card.name!r}"
    for text in found.texts:
        parts = itertools.pairwise(line.points)
        if reach.meets(text.box) and any(itertools.starmap(text.box.is_crossed, parts)):
            above = (each for each in found.covers if each.order > line.order)
            if not any(each.box.holds(text.box) for each in above):
                yield f"the line {line.name!r} crosses the text {text.name!r}"


def _overlaps(found: Shapes) -> Iterator[str]:
    for group in ([*found.texts, *found.glyphs], found.labels):
        for one, other in itertools.combinations(group, 2):
            if one.box.meets(other.box):
                yield f"{one.name!r} overlaps {other.name!r}"
    for one, other in itertools.combinations(found.cards, 2):
        if one.box.meets(other.box) and not one.box.holds(other.box):
            yield f"{one.name!r} overlaps {other.name!r}"
    for label in found.labels:
        foreign = (each for each in found.texts if each.owner is not label)
        covered = [each for each in foreign if label.box.meets(each.box)]
        covered += [each for each in found.cards if label.box.meets(each.box.inset(CARD_EDGE))]
        yield from (f"{label.name!r} covers {each.name!r}" for each in covered)


def arrows_of(scene: Tree) -> list[tuple[str, str]]:
    """Return the keys of the shapes that each arrow of traffic joins; "" for a blank place."""
    found = shapes_of(scene)

    def key_at(point: Point) -> str:
        touched = [each for each in found.cards if distance_to(point, _edges(each.box)) < 1]
        if not touched:
            # A text such as "+3 pods" stands for what has no card.
            counters = [each for each in found.texts if each.owner is None]
            return next((e.name for e in counters if e.box.inset(-24).has(point)), "")
        card = touched[-1]
        # The name of a tall card is in its first line; most of the rest is blank.
        is_tall = card.box.bottom - card.box.top > 80 and card.name.startswith("machine/")
        is_above_name = point[1] < card.box.top + 1 and point[0] < card.box.left + 90
        is_beside_name = abs(point[1] - card.box.top - 20) < 9
        return card.name if not is_tall or is_above_name or is_beside_name else ""

    tracks = [line.points for line in found.lines if {"flow", "track"} <= {*line.name.split()}]
    return [(key_at(points[0]), key_at(points[-1])) for points in tracks]


def _edges(box: Rect) -> list[Point]:
    left, top, right, bottom = box
    return [(left, top), (right, top), (right, bottom), (left, bottom), (left, top)]


def distance_to(point: Point, line: Sequence[Point]) -> float:
    """Return the distance from a point to the nearest part of a line."""
    distances = []
    for start, end in itertools.pairwise(line):
        dx, dy = end[0] - start[0], end[1] - start[1]
        along = ((point[0] - start[0]) * dx + (point[1] - start[1]) * dy) / (dx**2 + dy**2 or 1)
        share = max(0, min(1, along))
        distances.append(math.dist(point, (start[0] + share * dx, start[1] + share * dy)))
    return min(distances)


def problems(scene: Tree, *, area: tuple[int, int] = AREA, may_shrink: bool = False) -> list[str]:
    """Return what makes a picture hard to read in an area, by default a window of 1280 x 720."""
    found, listed = shapes_of(scene), []
    width, height = map(float, scene[1]["viewBox"].split()[2:])
    picture, scale = Rect(0, 0, width, height), min(area[0] / width, area[1] / height)
    if may_shrink:
        scale = max(scale, 1)
    for text in found.texts:
        if text.size * scale < MIN_FONT_SIZE and not math.isclose(text.size * scale, MIN_FONT_SIZE):
            listed.append(f"{text.name!r} has {text.size * scale:.1f} px")
        if text.owner and not text.owner.box.holds(text.box):
            listed.append(f"{text.name!r} does not fit {text.owner.name!r}")
    everything = (*found.texts, *found.cards, *found.labels, *found.lines)
    listed += [f"{e.name!r} leaves the picture" for e in everything if not picture.holds(e.box)]
    listed += _overlaps(found)
    for line in found.lines:
        listed += _line_problems(line, found)
    return [*dict.fromkeys(listed)]
