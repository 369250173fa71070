"""Rectangles, lines and SVG paths, in CSS pixels; y grows downward.

A *line* is a sequence of corners.  *Path data* is the text of an SVG path's ``d`` attribute.
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

Point = tuple[float, float]

# At a sharp corner, a parallel line's corner would move without bound; this limits the factor to 2.
_MIN_MITER_DIVISOR: Final = 0.5


class Box(NamedTuple):
    """A rectangle, by its top left corner, width and height; ``cx`` and ``cy`` are its center."""

    x: float
    y: float
    w: float
    h: float

    @classmethod
    def at(cls, point: Point) -> Box:
        """Return the box without an area that stands for a point."""
        return cls(*point, 0, 0)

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

    def grown(self, margin: float) -> Box:
        """Return the box with a margin on each side; a negative margin shrinks it."""
        return Box(self.x - margin, self.y - margin, self.w + 2 * margin, self.h + 2 * margin)

    def contains(self, other: Box) -> bool:
        """Return whether another box lies within this one."""
        horizontally = self.x <= other.x and other.right <= self.right
        return horizontally and self.y <= other.y and other.bottom <= self.bottom

    def overlaps(self, other: Box) -> bool:
        """Return whether two boxes share an area."""
        horizontally = self.x < other.right and other.x < self.right
        return horizontally and self.y < other.bottom and other.y < self.bottom


def bounds(boxes: Iterable[Box]) -> Box:
    """Return the smallest box around one or more boxes."""
    first, *others = boxes
    left, top, right, bottom = first.x, first.y, first.right, first.bottom
    for box in others:
        left = min(left, box.x)
        top = min(top, box.y)
        right = max(right, box.right)
        bottom = max(bottom, box.bottom)
    return Box(left, top, right - left, bottom - top)


def spread(widths: Sequence[float], *, left: float, right: float, max_gap: float) -> list[float]:
    """Return the left edges of items that are centered in a row, with equal gaps."""
    spare = right - left - sum(widths)
    gap_count = len(widths) - 1
    gap = min(max_gap, spare / max(1, gap_count))
    x = left + (spare - gap * gap_count) / 2
    edges = []
    for width in widths:
        edges.append(x)
        x += width + gap
    return edges


def rounded(line: Sequence[Point], radius: float = 10) -> str:
    """Return the path data of a line with round corners."""
    data = f"M{_coordinates(line[0])}"
    for before, corner, after in zip(line, line[1:], line[2:], strict=False):
        curve_start = _coordinates(_toward(corner, before, radius))
        curve_end = _coordinates(_toward(corner, after, radius))
        data += f"L{curve_start}Q{_coordinates(corner)} {curve_end}"
    return f"{data}L{_coordinates(line[-1])}"


def _coordinates(point: Point) -> str:
    x, y = point
    return f"{x:.1f} {y:.1f}"


def _toward(start: Point, end: Point, distance: float) -> Point:
    """Return the point at a distance from ``start``, but at most halfway to ``end``."""
    length = math.dist(start, end) or 1
    return _between(start, end, min(0.5, distance / length))


def _between(start: Point, end: Point, share: float) -> Point:
    (x1, y1), (x2, y2) = start, end
    return x1 + (x2 - x1) * share, y1 + (y2 - y1) * share


def vertical(start: Point, end_y: float) -> str:
    """Return the path data of a vertical line from a point to a height."""
    return f"M{_coordinates(start)}V{end_y:.1f}"


def arc(start: Point, end: Point, depth: float) -> str:
    """Return the path data of a curve that hangs ``depth`` below two points."""
    (x1, y1), (x2, y2) = start, end
    # A cubic Bézier curve reaches three quarters of the way to its control points.
    control_y = max(y1, y2) + depth * 4 / 3
    return f"M{x1:.1f} {y1:.1f}C{x1:.1f} {control_y:.1f} {x2:.1f} {control_y:.1f} {x2:.1f} {y2:.1f}"


def along(line: Sequence[Point], share: float) -> Point:
    """Return the point after a share of a line's length."""
    parts = list(itertools.pairwise(line))
    remaining = share * sum(itertools.starmap(math.dist, parts))
    for start, end in parts:
        length = math.dist(start, end)
        if length > 0 and remaining <= length:
            return _between(start, end, remaining / length)
        remaining -= length
    return line[-1]


def beside(line: Sequence[Point], distance: float) -> list[Point]:
    """Return a parallel line; a positive distance is to the right of its direction."""
    corners = [corner for corner, _repeats in itertools.groupby(line)]
    normals = list(itertools.starmap(_right_normal, itertools.pairwise(corners)))
    if not normals:
        return list(line)
    normals_before = [normals[0], *normals]
    normals_after = [*normals, normals[-1]]
    moved = []
    for (x, y), (dx1, dy1), (dx2, dy2) in zip(corners, normals_before, normals_after, strict=True):
        # A corner moves along the sum of its two normals, until both parts have the distance.
        scale = distance / max(_MIN_MITER_DIVISOR, 1 + dx1 * dx2 + dy1 * dy2)
        moved.append((x + (dx1 + dx2) * scale, y + (dy1 + dy2) * scale))
    # The ends of a diagonal line keep their heights, so that they stay on the edges of their cards.
    for end in (0, -1):
        is_horizontal = normals[end][0] == 0
        if not is_horizontal:
            moved[end] = moved[end][0], corners[end][1]
    return moved


def _right_normal(start: Point, end: Point) -> Point:
    """Return the vector of length 1 that points to the right of the direction to ``end``."""
    (x1, y1), (x2, y2) = start, end
    length = math.hypot(x2 - x1, y2 - y1)
    return (y1 - y2) / length, (x2 - x1) / length
