"""Aligns rows of text in columns."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence


def padded(
    rows: Iterable[Sequence[str]], *, min_width: int = 0, right: Container[int] = ()
) -> list[list[str]]:
    """Pad each cell to the width of its column; rows may differ in length.

    ``right`` has the indexes of the right-aligned columns.
    """
    rows = list(rows)
    widths = [max(min_width, *map(len, column)) for column in zip_longest(*rows, fillvalue="")]

    def pad(column: int, cell: str) -> str:
        return cell.rjust(widths[column]) if column in right else cell.ljust(widths[column])

    return [[pad(column, cell) for column, cell in enumerate(row)] for row in rows]


def aligned(
    rows: Iterable[Sequence[str]], *, gap: int = 3, right: Container[int] = ()
) -> list[str]:
    """Return a line for each row, with ``gap`` spaces between columns and none at the end."""
    return [(" " * gap).join(row).rstrip() for row in padded(rows, right=right)]
