"""Aligns text in columns as Go's text/tabwriter does, which kubectl prints everything with."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Iterable


def escaped(text: str) -> str:
    """Escape the control characters in an object's text; like kubectl, write ESC as ``^[``."""
    return printable(text.replace("\x1b", "^["), keep="\n\t")


class TabWriter(NamedTuple):
    """A cell ends at a tab; what follows the last one of a line is in no column.

    With ``tabs``, columns are filled with tab characters and not with blanks.
    """

    min_width: int
    tab_width: int
    padding: int
    tabs: bool = False

    def align(self, text: str) -> str:
        """The text with blanks or more tabs in place of its tabs."""
        lines = [line.split("\t") for line in text.split("\n")]
        out: list[str] = []
        self._block(lines, [], out)
        return "\n".join(out)

    def _block(self, lines: list[list[str]], widths: list[int], out: list[str]) -> None:
        """Write lines whose first columns have these widths."""
        column = len(widths)
        done = line = 0
        while line < len(lines):
            if column >= len(lines[line]) - 1:
                line += 1
                continue
            self._write(lines[done:line], widths, out)
            done = line
            width = self.min_width
            while line < len(lines) and column < len(lines[line]) - 1:
                width = max(width, len(lines[line][column]) + self.padding)
                line += 1
            self._block(lines[done:line], [*widths, width], out)
            done = line
        self._write(lines[done:], widths, out)

    def _write(self, lines: Iterable[list[str]], widths: list[int], out: list[str]) -> None:
        for cells in lines:
            text = ""
            for number, cell in enumerate(cells):
                text += cell
                if number < len(widths):
                    text += self._filling(len(cell), widths[number])
            out.append(text)

    def _filling(self, used: int, width: int) -> str:
        if not self.tabs:
            return " " * (width - used)
        width = -(-width // self.tab_width) * self.tab_width
        return "\t" * -(-(width - used) // self.tab_width)


class Columns:
    """Rows that are printed one after the other: later ones keep the width of earlier ones."""

    def __init__(self, min_width: int, padding: int = 3) -> None:
        self._min_width = min_width
        self._padding = padding
        self._widths: list[int] = []

    def align(self, rows: Iterable[list[str]]) -> str:
        """The lines of more rows, which all have the same number of cells."""
        rows = [[*map(escaped, row)] for row in rows]
        for row in rows:
            missing = len(row) - 1 - len(self._widths)
            self._widths += [self._min_width] * missing
            for number, cell in enumerate(row[:-1]):
                self._widths[number] = max(self._widths[number], len(cell) + self._padding)
        return "".join(
            "".join(map(str.ljust, row[:-1], self._widths, strict=False)) + row[-1] + "\n"
            for row in rows
        )
