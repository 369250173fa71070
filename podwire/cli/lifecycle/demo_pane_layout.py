"""Divides the window of ``podwire demo --tmux`` among its panes.

The panes form two columns above the shell, in the order etcd, control plane, nodes.  etcd and the
control plane print little, so together they get about the area of one node: a low band if the
number of nodes is even, and otherwise the place next to the first node.

Run as a program, it arranges the window; its arguments are the command that reaches tmux.  tmux
runs it whenever the size changes, because its own scaling shrinks some panes to a single row.
"""

from __future__ import annotations

import itertools
import math
import subprocess
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

# All heights include the row of a pane's title.
MIN_HEIGHT: Final = 2
LEGIBLE_HEIGHT: Final = 4
# For etcd and the control plane: one wrapped message.
SERVER_HEIGHT: Final = 3
# The shell has the full width, for the lines of a trace, and this share of the height.
SHELL_SHARE: Final = 0.3
# Room for the suggested commands and the prompt.
SHELL_HEIGHT: Final = 9
MIN_COLUMNS: Final = 5
_WINDOW: Final = ":0"


def band_heights(nodes: int, lines: int) -> list[int]:
    """Return the height of each horizontal band of panes, from etcd's to the shell's."""
    # The bands that have only nodes.
    pairs, shares_first_band = divmod(nodes, 2)
    least = SERVER_HEIGHT * (2 if shares_first_band else 1)
    wanted = max(SHELL_HEIGHT, round(lines * SHELL_SHARE))
    shell = max(min(wanted, lines - least - pairs * LEGIBLE_HEIGHT), lines // (pairs + 3))
    above = lines - shell
    if shares_first_band:
        first = max(min(least, above - pairs * MIN_HEIGHT), math.ceil(above / (pairs + 1)))
    else:
        # etcd needs up to two rows for each node's lease, and a few for its start.
        first = min(math.ceil(above / (2 * pairs + 1)), 2 * nodes + LEGIBLE_HEIGHT)
    rest = above - first
    return [first, *(rest // pairs + (band < rest % pairs) for band in range(pairs)), shell]


class _Area(NamedTuple):
    """A part of the window, which includes the titles at its top."""

    left: int
    top: int
    columns: int
    lines: int

    def stacked(self, heights: Sequence[int]) -> list[_Area]:
        tops = itertools.accumulate(heights, initial=self.top)
        return [
            self._replace(top=top, lines=lines) for top, lines in zip(tops, heights, strict=False)
        ]

    def halves(self) -> tuple[_Area, _Area]:
        width = self.columns // 2
        right = self._replace(left=self.left + width + 1, columns=self.columns - width - 1)
        return self._replace(columns=width), right

    def cell(self) -> str:
        """Return its size and position in tmux's notation."""
        # A title is on the border above its cell, except that the first is within the cell.
        border = 1 if self.top else 0
        return f"{self.columns}x{self.lines - border},{self.left},{self.top + border}"


def layout(nodes: int, columns: int, lines: int) -> str | None:
    """Return the argument of tmux's ``select-layout``; None if the panes do not fit."""
    heights = band_heights(nodes, lines)
    first_pane = heights[0] // 2 if nodes % 2 else heights[0]
    if min(first_pane, *heights) < MIN_HEIGHT or columns < MIN_COLUMNS:
        return None
    numbers = itertools.count()

    def pane(area: _Area) -> str:
        return f"{area.cell()},{next(numbers)}"

    def servers(area: _Area) -> str:
        etcd = math.ceil(area.lines / 2)
        return f"{area.cell()}[{','.join(map(pane, area.stacked([etcd, area.lines - etcd])))}]"

    window = _Area(0, 0, columns, lines)
    *bands, shell = window.stacked(heights)
    cells = []
    for band in bands:
        left, right = band.halves()
        first = servers(left) if nodes % 2 and band.top == 0 else pane(left)
        cells.append(f"{band.cell()}{{{first},{pane(right)}}}")
    text = f"{window.cell()}[{','.join([*cells, pane(shell)])}]"
    return f"{_checksum(text):04x},{text}"


def _checksum(text: str) -> int:
    """Return the BSD checksum, which tmux requires in front of a layout."""
    total = 0
    for byte in text.encode():
        rotated = (total >> 1) | ((total & 1) << 15)
        total = (rotated + byte) & 0xFFFF
    return total


def arrange(nodes: int, tmux: list[str]) -> None:
    """Fit the panes to the window, unless the user has zoomed, added or closed one."""
    fields = "#{window_width} #{window_height} #{window_panes} #{window_zoomed_flag}"
    query = [*tmux, "display-message", "-p", "-t", _WINDOW, fields]
    values = subprocess.run(query, capture_output=True, check=False).stdout.split()
    if not values:  # the session has ended
        return
    columns, lines, panes, is_zoomed = map(int, values)
    wanted = layout(nodes, columns, lines)
    if wanted and not is_zoomed and panes == nodes + len(("etcd", "controlplane", "shell")):
        command = [*tmux, "select-layout", "-t", _WINDOW, wanted]
        subprocess.run(command, capture_output=True, check=False)


if __name__ == "__main__":
    arrange(int(sys.argv[1]), sys.argv[2:])
