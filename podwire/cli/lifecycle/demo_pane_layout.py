"""Divides the window of ``podwire demo --tmux`` among its panes.

The panes form two columns above the shell, in the order etcd, control plane, nodes.  If their
number is odd, etcd's has the full width.

Run as a program, it arranges the window; its arguments are the command that reaches tmux.  tmux
runs it whenever the size changes, because its own scaling shrinks some panes to a single row.
"""

from __future__ import annotations

import itertools
import subprocess
import sys
from typing import Final

# All heights include the row of a pane's title.
MIN_HEIGHT: Final = 2
LEGIBLE_HEIGHT: Final = 4
# The shell has the full width, for the lines of a trace, and this share of the height.
SHELL_SHARE: Final = 0.3
# Room for the suggested commands and the prompt.
SHELL_HEIGHT: Final = 9
MIN_COLUMNS: Final = 5
_WINDOW: Final = ":0"


def band_heights(nodes: int, lines: int) -> list[int]:
    """Return the height of each horizontal band of panes, from etcd's to the shell's."""
    bands = 1 + (nodes + 1) // 2
    wanted = max(SHELL_HEIGHT, round(lines * SHELL_SHARE))
    shell = max(min(wanted, lines - bands * LEGIBLE_HEIGHT), lines // (bands + 1))
    # etcd needs up to two rows for each node's lease, and a few for its start.
    first = min((lines - shell) // bands, 2 * nodes + LEGIBLE_HEIGHT)
    each, extra = divmod(lines - shell - first, bands - 1)
    return [first, *(each + (band < extra) for band in range(bands - 1)), shell]


def layout(nodes: int, columns: int, lines: int) -> str | None:
    """Return the argument of tmux's ``select-layout``; None if the panes do not fit."""
    heights = band_heights(nodes, lines)
    if min(heights) < MIN_HEIGHT or columns < MIN_COLUMNS:
        return None
    full_width = {0, len(heights) - 1} if nodes % 2 else {len(heights) - 1}
    left = columns // 2
    panes = itertools.count()
    cells = []
    for band, height in enumerate(heights):
        # A title is on the border above its cell, except that the first is within the cell.
        border = 1 if band else 0
        rows, top = height - border, sum(heights[:band]) + border
        cell = f"{columns}x{rows},0,{top}"
        if band in full_width:
            cells.append(f"{cell},{next(panes)}")
        else:
            first = f"{left}x{rows},0,{top},{next(panes)}"
            second = f"{columns - left - 1}x{rows},{left + 1},{top},{next(panes)}"
            cells.append(f"{cell}{{{first},{second}}}")
    text = f"{columns}x{lines},0,0[{','.join(cells)}]"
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
