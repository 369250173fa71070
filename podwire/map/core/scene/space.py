"""Hands out the free space of the picture to labels and marks.

Space goes to the first caller that asks for it, so the picture asks in the order of importance:
faults first, rates last.  A caller names the *spots* where it would like the center of its label,
and how far the label may move from the first one.  It gets the cheapest free box:

* The n-th spot costs n.
* Any other place costs the number of spots plus its distance from the first spot.
* Covering a line is allowed, but costs ``_COVERED_LINE_COST`` more.

The search tries few other places.  If the first spot is taken, the nearest free place touches one
of the obstacles or the side of the picture, so only those positions are candidates.
"""

from __future__ import annotations

import itertools
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene.geometry import Box, along, bounds
from podwire.map.core.scene.shapes import BREAK_MARK_SIZE, break_mark, pill
from podwire.map.core.scene.typography import width_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.map.core.element import Element
    from podwire.map.core.scene.geometry import Point

# A mark may cover this much of a card's edge, which shows what it belongs to.
MARK_OVERLAP: Final = 4
# The cost of covering a line, in pixels of distance from the best place.  Only two lines count.
_COVERED_LINE_COST: Final = 9
_MAX_COUNTED_LINES: Final = 2
# The least distances of a label from a card, a line, another label, and a side to which it moves.
_CARD_GAP: Final = 1
_LINE_GAP: Final = 1
_LABEL_GAP: Final = 2
_SIDE_GAP: Final = 6
# Keeps rounding errors from turning a touch into an overlap.
_SLACK: Final = 0.1
_PILL_HEIGHT: Final = 20
_PILL_PADDING: Final = 16
_MAX_PILL_WIDTH: Final = 600
_BREAK_MARK_REACH: Final = 24
# The spots on a line divide it into this many equal parts.
_LINE_DIVISIONS: Final = 14


class Drawing(NamedTuple):
    """The result of one layer: lines, and labels that are stacked above all layers' lines.

    None stands for a label or a mark that found no room.
    """

    lines: Sequence[Element | None] = ()
    labels: Sequence[Element | None] = ()


def spots_on(line: Sequence[Point]) -> list[Point]:
    """Return the places for a label on a line, from its middle outward."""
    spots = [along(line, 0.5)]
    for step in range(1, _LINE_DIVISIONS // 2):
        offset = step / _LINE_DIVISIONS
        spots += along(line, 0.5 + offset), along(line, 0.5 - offset)
    return spots


@dataclass
class Space:
    """What is taken in the picture.  No label covers a card or another label, and few cover lines.

    The boxes are in tuples, so that what is reserved in a shallow copy leaves the original free.
    """

    area: Box
    cards: tuple[Box, ...] = ()
    # The horizontal and vertical parts of the lines.
    lines: tuple[Box, ...] = ()
    labels: tuple[Box, ...] = ()
    # The label of each link that has one, by the link's key.
    link_labels: dict[str, Box] = field(default_factory=dict)

    def add_line(self, corners: Sequence[Point]) -> None:
        """Record a line, which later lines and labels avoid; diagonal parts are left out."""
        straight = []
        for start, end in itertools.pairwise(corners):
            part = bounds((Box.at(start), Box.at(end)))
            if part.w < 1 or part.h < 1:
                straight.append(part)
        self.lines += tuple(straight)

    def reserve(
        self, size: Point, spots: Sequence[Point], *, reach: float, overlap: float = -_CARD_GAP
    ) -> Box | None:
        """Take a free box at one of the spots or within ``reach`` of the first, if there is one.

        ``size`` is its width and height.  It may cover ``overlap`` pixels of a card's edge.
        """
        width, height = size
        region = bounds(map(Box.at, spots)).grown(reach + max(width, height) / 2 + _LABEL_GAP)
        obstacles = _grown_within(region, self.cards, margin=-overlap)
        obstacles += _grown_within(region, self.labels, margin=_LABEL_GAP)
        lines = _grown_within(region, self.lines, margin=_LINE_GAP)

        best, best_cost = None, math.inf
        for cost, (x, y) in self._candidates(size, spots, reach, obstacles):
            if cost >= best_cost:
                break
            box = Box(x - width / 2, y - height / 2, width, height)
            if not self.area.contains(box) or any(map(box.overlaps, obstacles)):
                continue
            covered_lines = min(_MAX_COUNTED_LINES, sum(map(box.overlaps, lines)))
            total_cost = cost + _COVERED_LINE_COST * covered_lines
            if total_cost < best_cost:
                best, best_cost = box, total_cost
        if best is not None:
            self.labels += (best,)
        return best

    def _candidates(
        self, size: Point, spots: Sequence[Point], reach: float, obstacles: Sequence[Box]
    ) -> list[tuple[float, Point]]:
        """Return the possible centers of a box with their costs, starting with the cheapest."""
        width, height = size
        preferred_x, preferred_y = preferred = spots[0]
        xs = {preferred_x, width / 2 + _SIDE_GAP, self.area.w - width / 2 - _SIDE_GAP}
        ys = {preferred_y}
        for obstacle in obstacles:
            xs |= {obstacle.x - width / 2 - _SLACK, obstacle.right + width / 2 + _SLACK}
            ys |= {obstacle.y - height / 2 - _SLACK, obstacle.bottom + height / 2 + _SLACK}
        candidates = [(float(rank), spot) for rank, spot in enumerate(spots)]
        for center in itertools.product(xs, ys):
            distance = math.dist(center, preferred)
            if distance <= reach:
                candidates.append((len(spots) + distance, center))
        return sorted(candidates)

    def pill(
        self, content: str, spots: Sequence[Point], *, style: str, reach: float = 16, link: str = ""
    ) -> Element | None:
        """Return a label, if there is room; ``link`` is the key of the link that it describes."""
        width = min(_MAX_PILL_WIDTH, width_of(content) + _PILL_PADDING)
        box = self.reserve((width, _PILL_HEIGHT), spots, reach=reach)
        if box is None:
            return None
        if link:
            self.link_labels[link] = box
        return pill(content, box, style)

    def break_mark(self, spot: Point, tone: str = "bad") -> Element | None:
        """Return the mark of a connection that is broken or impaired, if there is room."""
        size = (BREAK_MARK_SIZE, BREAK_MARK_SIZE)
        box = self.reserve(size, [spot], reach=_BREAK_MARK_REACH, overlap=MARK_OVERLAP)
        if box is None:
            return None
        return break_mark((box.cx, box.cy), tone)


def _grown_within(region: Box, boxes: Sequence[Box], margin: float) -> list[Box]:
    """Return the boxes that overlap a region, each with a margin."""
    return [box.grown(margin) for box in boxes if box.overlaps(region)]
