"""Finds paths of horizontal and vertical lines through the gutters between cards."""

from __future__ import annotations

import functools
import heapq
import itertools
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene.geometry import Box

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.map.core.scene.geometry import Point

    # A point on the edge of a box, and the point in the gutter in front of it.
    Port = tuple[Point, Point]
    # A column and a row of the grid, and whether the path arrives there vertically.
    _State = tuple[int, int, bool]

# A gutter needs twice this width.
CLEARANCE: Final = 6
# The distances from a card at which lines run.
_TRACKS: Final = (CLEARANCE, 14, 22)
# Costs, in pixels of length: of a bend, and of a pixel next to a card or on another line.
_BEND: Final = 24
_NEAR_CARD: Final = 1.2
_ON_LINE: Final = 5
# Overestimating the remaining distance makes the search several times faster.
_HASTE: Final = 1.5
# The paths of several viewers' pictures, which rarely change between two frames.
MAX_CACHED_PATHS: Final = 256


def ports(box: Box, card: Box, sides: str) -> tuple[Port, ...]:
    """Return the ports of a box on ``card``, on the ``sides`` l(eft), r(ight), t(op), b(ottom)."""
    xs = [round(box.cx) + dx for dx in range(-48, 49, 16) if abs(dx) <= max(0, box.w / 2 - 14)]
    ys = [round(box.cy) + dy for dy in (0, -7, 7)]
    found: dict[str, list[Port]] = {
        "l": [((box.x, y), (round(card.x) - CLEARANCE, y)) for y in ys],
        "r": [((box.right, y), (round(card.right) + CLEARANCE, y)) for y in ys],
        "t": [((x, box.y), (x, round(card.y) - CLEARANCE)) for x in xs],
        "b": [((x, box.bottom), (x, round(card.bottom) + CLEARANCE)) for x in xs],
    }
    return tuple(port for side in sides for port in found[side])


class _Grid:
    """The crossings of all tracks, and what it costs to pass them."""

    def __init__(
        self, area: Box, cards: Sequence[Box], lines: Iterable[Box], points: Sequence[Point]
    ) -> None:
        xs, ys = {x for x, _ in points}, {y for _, y in points}
        for card, distance in itertools.product(cards, _TRACKS):
            xs |= {round(card.x) - distance, round(card.right) + distance}
            ys |= {round(card.y) - distance, round(card.bottom) + distance, round(card.cy)}
        xs |= {round(card.cx) for card in cards}
        self.xs = sorted(x for x in xs if area.x <= x <= area.right)
        self.ys = sorted(y for y in ys if area.y <= y <= area.bottom)
        self.blocked = {cell for card in cards for cell in self._cells(card.grown(4))}
        self.near = {cell for card in cards for cell in self._cells(card.grown(11))}
        self.used = {(*cell, e.h > e.w) for e in lines for cell in self._cells(e.grown(5))}

    def _cells(self, box: Box) -> Iterator[tuple[int, int]]:
        columns = range(bisect_left(self.xs, box.x), bisect_right(self.xs, box.right))
        rows = range(bisect_left(self.ys, box.y), bisect_right(self.ys, box.bottom))
        return itertools.product(columns, rows)

    def states(self, found: Iterable[Port]) -> dict[_State, Point]:
        """Return the edge of each port that is not obstructed, by its place in the grid."""
        return {
            (*cell, edge[0] == front[0]): edge
            for edge, front in found
            for cell in self._cells(Box(*front, 0, 0))
            if cell not in self.blocked
        }

    def steps(self, state: _State) -> Iterator[tuple[_State, float]]:
        """Yield the next states with their costs."""
        i, j, is_vertical = state
        yield (i, j, not is_vertical), _BEND
        for cell in ((i, j - 1), (i, j + 1)) if is_vertical else ((i - 1, j), (i + 1, j)):
            column, row = cell
            if 0 <= column < len(self.xs) and 0 <= row < len(self.ys) and cell not in self.blocked:
                after = column, row, is_vertical
                length = abs(self.xs[column] - self.xs[i] + self.ys[row] - self.ys[j])
                extra = _NEAR_CARD * (cell in self.near) + _ON_LINE * (after in self.used)
                yield after, length * (1 + extra)


@functools.lru_cache(MAX_CACHED_PATHS)
def route(
    area: Box,
    cards: tuple[Box, ...],
    lines: tuple[Box, ...],
    starts: tuple[Port, ...],
    ends: tuple[Port, ...],
) -> tuple[Point, ...]:
    """Return the corners of a short path between two ports, or none if ``cards`` leave no gap.

    It runs along the earlier ``lines`` only where avoiding them would be a long detour.
    """
    grid = _Grid(area, cards, lines, [front for _, front in (*starts, *ends)])
    first, last = grid.states(starts), grid.states(ends)
    if not last:
        return ()
    across = [_HASTE * min(abs(x - grid.xs[i]) for i, _, _ in last) for x in grid.xs]
    down = [_HASTE * min(abs(y - grid.ys[j]) for _, j, _ in last) for y in grid.ys]
    # A port that another line uses is the last choice.
    costs = {state: 8.0 * _BEND * (state in grid.used) for state in first}
    queue = sorted((cost + across[s[0]] + down[s[1]], cost, s, s) for s, cost in costs.items())
    before: dict[_State, _State] = {}
    while queue:
        _, cost, state, parent = heapq.heappop(queue)
        if state in before:
            continue
        before[state] = parent
        if state in last:
            corners = [last[state]]
            while (parent := before[state]) != state:
                if parent[2] != state[2]:
                    corners.append((grid.xs[state[0]], grid.ys[state[1]]))
                state = parent
            return (first[state], *reversed(corners))
        for after, step in grid.steps(state):
            if after not in before:
                total = cost + step + 8 * _BEND * (after in last and after in grid.used)
                heapq.heappush(
                    queue, (total + across[after[0]] + down[after[1]], total, after, state)
                )
    return ()
