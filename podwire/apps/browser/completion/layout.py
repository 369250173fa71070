"""Lays candidates out for the terminal."""

from __future__ import annotations

import math
import sys
from typing import TYPE_CHECKING, Final

from podwire.apps.browser.line_editor import position_after

if TYPE_CHECKING:
    from collections.abc import Sequence

_GAP: Final = 2


def in_columns(candidates: Sequence[str], columns: int) -> str:
    """Return lines that fit a terminal's width, sorted down the columns as in bash."""
    if not candidates:
        return ""
    widths = [position_after(each, 0, sys.maxsize)[1] for each in candidates]
    cell = max(widths) + _GAP
    cells = [each + " " * (cell - width) for each, width in zip(candidates, widths, strict=True)]
    # The last column stays free, where a terminal might wrap.
    rows = math.ceil(len(cells) / max((columns - 1 + _GAP) // cell, 1))
    return "".join("".join(cells[row::rows]).rstrip(" ") + "\n" for row in range(rows))
