"""Finds paths of horizontal and vertical lines through the gaps between cards.

A line may run only on *tracks*: a few horizontal and vertical lines around each card, and one
through each port.  Their crossings form an irregular grid of some thousand cells::

      ·   ·       ·   ·       ·   ·
      ·   ┌───────┐   ·   ┌───────┐
      ·   │ card  ├───╮   │ card  │        A line leaves a card by a *port*,
      ·   └───────┘   │   └───┬───┘        and bends only where tracks cross.
      ·   ·       ·   ╰───────╯   ·

``route`` runs an A* search on this grid.  Its state is a cell and a direction, so that a bend can
have a cost.  All costs are in pixels of length: a path takes a detour of 24 pixels to save a bend,
and one of five times the shared length to stay off an earlier line.
"""

from __future__ import annotations

import functools
import heapq
import itertools
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene.geometry import Box

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.map.core.scene.geometry import Point

    # A column and a row of the grid, and whether the path runs vertically there.  The search
    # creates many of these, so they are plain tuples.
    _State = tuple[int, int, bool]

# The least distance of a track from a card, so a gap between cards needs twice this width.
CLEARANCE: Final = 6
# The paths of several viewers' pictures, which rarely change between two frames.
MAX_CACHED_PATHS: Final = 256

# The distances from a card at which lines run.
_TRACK_DISTANCES: Final = (CLEARANCE, 14, 22)
# Within these distances, a cell is blocked by a card, is near a card, or is on an earlier line.
_BLOCKED_DISTANCE: Final = 4
_NEAR_DISTANCE: Final = 11
_ON_LINE_DISTANCE: Final = 5
_BEND_COST: Final = 24
# A port that another line uses is the last choice.
_USED_PORT_COST: Final = 8 * _BEND_COST
# The additional costs of each pixel next to a card, and on an earlier line.
_NEAR_CARD_COST: Final = 1.2
_ON_LINE_COST: Final = 5
# Overestimating the remaining distance makes the search several times faster, and the path at most
# this many times more expensive.
_ESTIMATE_FACTOR: Final = 1.5
# The distances of ports from the middle of an edge, and their least distance from a corner.
_HORIZONTAL_PORT_OFFSETS: Final = range(-48, 49, 16)
_VERTICAL_PORT_OFFSETS: Final = (0, -7, 7)
_CORNER_CLEARANCE: Final = 14


class Port(NamedTuple):
    """Where a line can end: a point on the edge of a box, and the point on the track before it."""

    edge: Point
    track: Point


def ports(box: Box, card: Box, sides: str) -> tuple[Port, ...]:
    """Return the ports of a box on the ``sides`` l(eft), r(ight), t(op) and b(ottom).

    ``card`` is the card on which the box lies, or else the box itself.
    """
    max_offset = max(0, box.w / 2 - _CORNER_CLEARANCE)
    xs = [round(box.cx) + dx for dx in _HORIZONTAL_PORT_OFFSETS if abs(dx) <= max_offset]
    ys = [round(box.cy) + dy for dy in _VERTICAL_PORT_OFFSETS]
    result = []
    for side in sides:
        if side == "l":
            result += [Port((box.x, y), (round(card.x) - CLEARANCE, y)) for y in ys]
        elif side == "r":
            result += [Port((box.right, y), (round(card.right) + CLEARANCE, y)) for y in ys]
        elif side == "t":
            result += [Port((x, box.y), (x, round(card.y) - CLEARANCE)) for x in xs]
        else:
            result += [Port((x, box.bottom), (x, round(card.bottom) + CLEARANCE)) for x in xs]
    return tuple(result)


class _Grid:
    """The crossings of all tracks, and what it costs to pass them."""

    def __init__(
        self, area: Box, cards: Sequence[Box], lines: Iterable[Box], all_ports: Iterable[Port]
    ) -> None:
        xs: set[float] = set()
        ys: set[float] = set()
        for port in all_ports:
            x, y = port.track
            xs.add(x)
            ys.add(y)
        for card in cards:
            xs.add(round(card.cx))
            ys.add(round(card.cy))
            for distance in _TRACK_DISTANCES:
                xs |= {round(card.x) - distance, round(card.right) + distance}
                ys |= {round(card.y) - distance, round(card.bottom) + distance}
        # The position of each column and of each row.
        self.xs = sorted(x for x in xs if area.x <= x <= area.right)
        self.ys = sorted(y for y in ys if area.y <= y <= area.bottom)

        self._blocked: set[tuple[int, int]] = set()
        self._near_card: set[tuple[int, int]] = set()
        for card in cards:
            self._blocked.update(self._cells(card.grown(_BLOCKED_DISTANCE)))
            self._near_card.update(self._cells(card.grown(_NEAR_DISTANCE)))
        # These have a direction, because crossing a line costs nothing.
        self.on_line: set[_State] = set()
        for line in lines:
            is_vertical = line.h > line.w
            for column, row in self._cells(line.grown(_ON_LINE_DISTANCE)):
                self.on_line.add((column, row, is_vertical))

    def _cells(self, box: Box) -> Iterator[tuple[int, int]]:
        """Yield the column and the row of each crossing within a box."""
        columns = range(bisect_left(self.xs, box.x), bisect_right(self.xs, box.right))
        rows = range(bisect_left(self.ys, box.y), bisect_right(self.ys, box.bottom))
        return itertools.product(columns, rows)

    def edges_by_state(self, candidates: Iterable[Port]) -> dict[_State, Point]:
        """Return the edge point of each port that is not blocked, by the state in front of it."""
        edges = {}
        for port in candidates:
            is_vertical = port.edge[0] == port.track[0]
            for column, row in self._cells(Box.at(port.track)):
                if (column, row) not in self._blocked:
                    edges[column, row, is_vertical] = port.edge
        return edges

    def steps(self, state: _State) -> Iterator[tuple[_State, float]]:
        """Yield the next states with their costs: a bend, and a step in either direction."""
        column, row, is_vertical = state
        yield (column, row, not is_vertical), _BEND_COST
        if is_vertical:
            neighbors = (column, row - 1), (column, row + 1)
        else:
            neighbors = (column - 1, row), (column + 1, row)
        xs, ys = self.xs, self.ys
        for cell in neighbors:
            next_column, next_row = cell
            if not (0 <= next_column < len(xs) and 0 <= next_row < len(ys)):
                continue
            if cell in self._blocked:
                continue
            next_state = next_column, next_row, is_vertical
            length = abs(xs[next_column] - xs[column] + ys[next_row] - ys[row])
            extra_cost = 0.0
            if cell in self._near_card:
                extra_cost += _NEAR_CARD_COST
            if next_state in self.on_line:
                extra_cost += _ON_LINE_COST
            yield next_state, length * (1 + extra_cost)


@functools.lru_cache(MAX_CACHED_PATHS)
def route(
    area: Box,
    cards: tuple[Box, ...],
    lines: tuple[Box, ...],
    starts: tuple[Port, ...],
    ends: tuple[Port, ...],
) -> tuple[Point, ...]:
    """Return the corners of a short path between two ports, or none if ``cards`` leave no gap.

    The path runs along the earlier ``lines`` only where avoiding them would be a long detour.
    """
    grid = _Grid(area, cards, lines, (*starts, *ends))
    start_edges = grid.edges_by_state(starts)
    end_edges = grid.edges_by_state(ends)
    if not end_edges:
        return ()
    states = _search(grid, start_edges, end_edges)
    if not states:
        return ()
    corners = [start_edges[states[0]]]
    for (_, _, was_vertical), (column, row, is_vertical) in itertools.pairwise(states):
        if is_vertical != was_vertical:
            corners.append((grid.xs[column], grid.ys[row]))
    return (*corners, end_edges[states[-1]])


def _search(
    grid: _Grid, starts: Mapping[_State, Point], goals: Mapping[_State, Point]
) -> list[_State]:
    """Return the states of a cheap path from one of the starts to one of the goals, if any."""
    # The estimate of the remaining cost is the sum of one part for the column and one for the row.
    column_estimates = _estimates(grid.xs, {grid.xs[column] for column, _, _ in goals})
    row_estimates = _estimates(grid.ys, {grid.ys[row] for _, row, _ in goals})
    used_goals = goals.keys() & grid.on_line
    # Each entry has the estimated total cost, the cost so far, a state and its predecessor.
    queue: list[tuple[float, float, _State, _State]] = []
    for state in starts:
        column, row, _ = state
        cost: float = _USED_PORT_COST if state in grid.on_line else 0
        queue.append((cost + column_estimates[column] + row_estimates[row], cost, state, state))
    heapq.heapify(queue)

    # The predecessor of each visited state; a start is its own.
    predecessors: dict[_State, _State] = {}
    while queue:
        _, cost, state, predecessor = heapq.heappop(queue)
        if state in predecessors:
            continue
        predecessors[state] = predecessor
        if state in goals:
            return _path_to(state, predecessors)
        for next_state, step_cost in grid.steps(state):
            if next_state in predecessors:
                continue
            next_cost = cost + step_cost
            if next_state in used_goals:
                next_cost += _USED_PORT_COST
            column, row, _ = next_state
            estimate = next_cost + column_estimates[column] + row_estimates[row]
            heapq.heappush(queue, (estimate, next_cost, next_state, state))
    return []


def _estimates(positions: Sequence[float], goals: set[float]) -> list[float]:
    """Return the estimated cost from each position on one axis to the nearest of the goals."""
    estimates = []
    for position in positions:
        distance = min(abs(position - goal) for goal in goals)
        estimates.append(_ESTIMATE_FACTOR * distance)
    return estimates


def _path_to(goal: _State, predecessors: Mapping[_State, _State]) -> list[_State]:
    """Return the states from a start to a goal."""
    backward = [goal]
    while predecessors[backward[-1]] != backward[-1]:
        backward.append(predecessors[backward[-1]])
    return backward[::-1]
