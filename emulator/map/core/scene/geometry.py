"""Rectangles, paths and the widths of texts, in CSS pixels."""

from __future__ import annotations

import functools
import itertools
import math
import re
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

Point = tuple[float, float]

# The font is unknown, so these widths, as parts of the font size, are those of a wide one.
_WIDTHS: Final = {
    **dict.fromkeys(" .,:;·/|'ijlIJ", 0.34),
    **dict.fromkeys("!()[]-frt", 0.42),
    **dict.fromkeys("csz", 0.55),
    **dict.fromkeys("ABCDGHKNOQRUVXZ", 0.79),
    **dict.fromkeys("w#&+<=>^~✕→↔±", 0.84),
    **dict.fromkeys("mMW@%…", 1.0),
}
_BOLD: Final = 1.14
# What controllers append to a workload's name: a template's hash, and a random suffix.
_GENERATED: Final = re.compile(r"(-[b-df-hj-np-tv-xz0-9]{6,10})?-[b-df-hj-np-tv-xz2-9]{5}$")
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

    def grown(self, margin: float) -> Box:
        """Return the box with a margin on each side."""
        return Box(self.x - margin, self.y - margin, self.w + 2 * margin, self.h + 2 * margin)

    def contains(self, other: Box) -> bool:
        """Return whether another box lies within this one."""
        across = self.x <= other.x and other.right <= self.right
        return across and self.y <= other.y and other.bottom <= self.bottom

    def overlaps(self, other: Box) -> bool:
        """Return whether two boxes share an area."""
        across = self.x < other.right and other.x < self.right
        return across and self.y < other.bottom and other.y < self.bottom


def width_of(text: str, size: float = 12, *, bold: bool = False) -> float:
    """Estimate the width of a text."""
    return sum(map(_character_width, text)) * size * (_BOLD if bold else 1)


def _character_width(character: str) -> float:
    return _WIDTHS.get(character, 0.64 if character < _FIRST_WIDE_CHARACTER else 1.0)


def fit(text: str, width: float, size: float = 12, *, bold: bool = False) -> str:
    """Shorten a text in its middle, because similar names differ at their ends."""
    short, kept = text, min(len(text), int(width / size * 3))
    while kept > 0 and width_of(short, size, bold=bold) > width:
        kept -= 1
        tail = kept // 3
        short = f"{text[: kept - tail]}…{text[len(text) - tail :]}"
    return short if kept > 0 else ""


def workload_of(pod: str) -> str:
    """Return a pod's name without the parts that its controllers generated."""
    return _GENERATED.sub("", pod) or pod


def _start_of(text: str, width: float, end: str = "") -> str:
    """Return a text followed by ``end``, or as much of its start as fits."""
    starts = (f"{text[:kept]}…" for kept in range(min(len(text), int(width / 4)), 0, -1))
    return next((e for e in itertools.chain([text + end], starts) if width_of(e) <= width), "")


@functools.lru_cache(maxsize=1024)
def fit_pod(name: str, width: float, workloads: frozenset[str] = frozenset()) -> str:
    """Shorten a pod's name: drop the generated parts, and keep what no other workload has."""
    workload = workload_of(name)
    whole = [name, f"{workload}-…{name[-5:]}", f"{workload}…{name[-3:]}", f"{workload}…"]
    if fitting := [
        each for each in whole[: 1 if workload == name else 4] if width_of(each) <= width
    ]:
        return fitting[0]
    usual = fit(name, width) if workload == name else _start_of(workload, width, "…")
    # The part after the gap starts as late as possible, and preferably with a word.
    starts = sorted(range(len(workload) - 1, 0, -1), key=lambda at: workload[at - 1] != "-")
    ends = ((at, _start_of(workload[at:], width * share)) for share in (0.6, 0.8) for at in starts)
    gapped = (
        (_start_of(workload[:at], width - width_of(e), "…") or "…") + e for at, e in ends if e
    )
    for each in itertools.chain([usual], gapped):
        alike = {other for other in workloads if fnmatchcase(other, each.replace("…", "*"))}
        if alike <= {workload} and width_of(each) <= width:
            return each
    return usual


def fit_address(address: str, width: float) -> str:
    """Shorten an address or a prefix by its first groups, which a cluster's have in common."""
    ends = (f"…{address[each.end() :]}" for each in re.finditer(r"\w[.:](?=\w)", address))
    return next((each for each in (address, *ends) if width_of(each) <= width), "")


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


def arc(start: Point, end: Point, depth: float) -> str:
    """Return the data of a curve that hangs below two points."""
    (x1, y1), (x2, y2) = start, end
    low = max(y1, y2) + depth * 4 / 3
    return f"M{x1:.1f} {y1:.1f}C{x1:.1f} {low:.1f} {x2:.1f} {low:.1f} {x2:.1f} {y2:.1f}"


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
    # The ends of a diagonal line stay on the edges of their cards.
    for end, normal in ((0, normals[0]), (-1, normals[-1])):
        moved[end] = moved[end][0], (points if normal[0] else moved)[end][1]
    return moved
