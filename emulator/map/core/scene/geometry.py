"""Rectangles, paths and the widths of texts, in CSS pixels."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

Point = tuple[float, float]

# The font is unknown, so these widths, as parts of the font size, are those of a wide one.
_WIDTHS: Final = {
    **dict.fromkeys(" .,:;·/|!'()-fijlrtI", 0.37),
    **dict.fromkeys("ABCDEFGHKNOPQRUVXYZ", 0.72),
    **dict.fromkeys("mwMW@%", 0.95),
}
_BOLD: Final = 1.12
_FIRST_WIDE_CHARACTER: Final = "\u1100"


class Box(NamedTuple):
    """A rectangle."""

    x: float
    y: float
    w: float
    h: float

    @property
    def cx(self) -> float:
        return self.x + self.w / 2

    @property
    def cy(self) -> float:
        return self.y + self.h / 2

    @property
    def right(self) -> float:
        return self.x + self.w

    @property
    def bottom(self) -> float:
        return self.y + self.h

    def overlaps(self, other: Box) -> bool:
        """Return whether two boxes share an area."""
        across = self.x < other.right and other.x < self.right
        return across and self.y < other.bottom and other.y < self.bottom


def width_of(text: str, size: float = 12, *, bold: bool = False) -> float:
    """Estimate the width of a text."""
    return sum(map(_character_width, text)) * size * (_BOLD if bold else 1)


def _character_width(character: str) -> float:
    return _WIDTHS.get(character, 0.63 if character < _FIRST_WIDE_CHARACTER else 1.0)


def fit(text: str, width: float, size: float = 12, *, bold: bool = False) -> str:
    """Shorten a text in its middle, because similar names differ at their ends."""
    short, kept = text, min(len(text), int(width / size * 3))
    while kept > 0 and width_of(short, size, bold=bold) > width:
        kept -= 1
        tail = kept // 3
        short = f"{text[: kept - tail]}…{text[len(text) - tail :]}"
    return short if kept > 0 else ""


def spread(widths: Sequence[float], left: float, right: float, max_gap: float) -> list[float]:
    """Return the left edges of items that are centered in a row, with equal gaps."""
    spare = right - left - sum(widths)
    gap = min(max_gap, spare / max(1, len(widths) - 1))
    x, edges = left + (spare - gap * (len(widths) - 1)) / 2, []
    for width in widths:
        edges.append(x)
        x += width + gap
    return edges


def rounded(points: Sequence[Point], radius: float = 10) -> str:
    """Return the data of a path through points, with round corners."""

    def toward(start: Point, end: Point) -> str:
        part = min(0.5, radius / (math.dist(start, end) or 1))
        x, y = (near + (far - near) * part for near, far in zip(start, end, strict=True))
        return f"{x:.1f} {y:.1f}"

    data = f"M{points[0][0]:.1f} {points[0][1]:.1f}"
    for before, corner, after in zip(points, points[1:], points[2:], strict=False):
        data += f"L{toward(corner, before)}Q{corner[0]:.1f} {corner[1]:.1f} {toward(corner, after)}"
    return f"{data}L{points[-1][0]:.1f} {points[-1][1]:.1f}"


def arc(start: Point, end: Point, depth: float) -> tuple[str, Point]:
    """Return the data of a curve that hangs below two points, and its middle."""
    (x1, y1), (x2, y2) = start, end
    low = max(y1, y2) + depth * 4 / 3
    data = f"M{x1:.1f} {y1:.1f}C{x1:.1f} {low:.1f} {x2:.1f} {low:.1f} {x2:.1f} {y2:.1f}"
    return data, ((x1 + x2) / 2, (y1 + y2 + 6 * low) / 8)


def along(line: Sequence[Point], share: float) -> Point:
    """Return the point after a share of a line's length."""
    parts = [*itertools.pairwise(line)]
    left = share * sum(itertools.starmap(math.dist, parts))
    for start, end in parts:
        length = math.dist(start, end)
        if 0 < length >= left:
            part = left / length
            return start[0] + (end[0] - start[0]) * part, start[1] + (end[1] - start[1]) * part
        left -= length
    return line[-1]


def bounds(boxes: Iterable[Box]) -> Box:
    """Return the smallest box around boxes."""
    lefts, tops, rights, bottoms = zip(*((b.x, b.y, b.right, b.bottom) for b in boxes), strict=True)
    return Box(min(lefts), min(tops), max(rights) - min(lefts), max(bottoms) - min(tops))


def beside(line: Sequence[Point], distance: float) -> list[Point]:
    """Return a parallel line; a positive distance is to the right of its direction."""
    points = [point for point, _ in itertools.groupby(line)]
    normals = [
        ((y1 - y2) / length, (x2 - x1) / length)
        for (x1, y1), (x2, y2) in itertools.pairwise(points)
        if (length := math.hypot(x2 - x1, y2 - y1))
    ]
    if not normals:
        return [*line]
    moved = []
    for (x, y), one, other in zip(
        points, (normals[0], *normals), (*normals, normals[-1]), strict=True
    ):
        scale = distance / max(0.5, 1 + one[0] * other[0] + one[1] * other[1])
        moved.append((x + (one[0] + other[0]) * scale, y + (one[1] + other[1]) * scale))
    return moved
