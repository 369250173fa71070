"""The free space of the picture, which is given to labels in the order of their importance."""

from __future__ import annotations

import itertools
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene.geometry import Box, along, bounds, width_of
from podwire.emulator.map.core.scene.shapes import break_mark, pill

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.scene.geometry import Point

    # None stands for a label that found no room.
    Drawn = list[Element | None]

# A mark may cover this much of a card's edge, which shows what it belongs to.
EDGE: Final = 4
# The cost of covering a line, in pixels of distance from the best place.
_COVERS_LINE: Final = 9
_GAP: Final = 2


def spots_on(line: Sequence[Point]) -> list[Point]:
    """Return the places for a label on a line, from its middle outward."""
    return [along(line, 0.5 + side * step / 14) for step in range(7) for side in (1, -1)][1:]


@dataclass
class Space:
    """What is taken: no label covers a card or another label, and few cover lines."""

    area: Box
    cards: tuple[Box, ...] = ()
    # The straight parts of the lines.
    lines: tuple[Box, ...] = ()
    labels: tuple[Box, ...] = ()
    # The label of each link that has one, by the link's key.
    named: dict[str, Box] = field(default_factory=dict)

    def add_line(self, corners: Sequence[Point]) -> None:
        """Record a line, which later lines and labels avoid; diagonal parts are left out."""
        parts = (bounds((Box(*a, 0, 0), Box(*b, 0, 0))) for a, b in itertools.pairwise(corners))
        self.lines += tuple(each for each in parts if min(each.w, each.h) < 1)

    def reserve(
        self, size: Point, spots: Sequence[Point], reach: float, edge: float = -1
    ) -> Box | None:
        """Take a free box at one of the spots or within ``reach`` of the first, if any."""
        (w, h), (x, y) = size, spots[0]
        region = bounds(Box(*each, 0, 0) for each in spots).grown(reach + max(w, h) / 2 + _GAP)
        taken = [each.grown(-edge) for each in self.cards if each.overlaps(region)]
        taken += [each.grown(_GAP) for each in self.labels if each.overlaps(region)]
        lines = [each.grown(1) for each in self.lines if each.overlaps(region)]
        # The nearest free place touches something that is taken, or the edge of the picture.
        xs, ys = {x, w / 2 + 6, self.area.w - w / 2 - 6}, {y}
        for each in taken:
            xs |= {each.x - w / 2 - 0.1, each.right + w / 2 + 0.1}
            ys |= {each.y - h / 2 - 0.1, each.bottom + h / 2 + 0.1}
        moved = ((math.dist(each, (x, y)), each) for each in itertools.product(xs, ys))
        choices = [(float(rank), each) for rank, each in enumerate(spots)]
        choices += [(len(spots) + far, each) for far, each in moved if far <= reach]
        best, least = None, math.inf
        for cost, (cx, cy) in sorted(choices):
            if cost >= least:
                break
            box = Box(cx - w / 2, cy - h / 2, w, h)
            if self.area.contains(box) and not any(map(box.overlaps, taken)):
                total = cost + _COVERS_LINE * min(2, sum(map(box.overlaps, lines)))
                if total < least:
                    best, least = box, total
        self.labels += (best,) if best else ()
        return best

    def pill(
        self, content: str, spots: Sequence[Point], style: str, reach: float = 16, name: str = ""
    ) -> Element | None:
        """Return a label, if there is room; ``name`` is the key of the link that it describes."""
        box = self.reserve((min(600, width_of(content) + 16), 20), spots, reach)
        if box and name:
            self.named[name] = box
        return pill(content, box, style) if box else None

    def break_mark(self, spot: Point, tone: str = "bad") -> Element | None:
        """Return the mark of a connection that is broken or impaired, if there is room."""
        box = self.reserve((17, 17), [spot], 24, EDGE)
        return break_mark((box.cx, box.cy), tone) if box else None
