"""Reads a CSV file, and undoes what a spreadsheet has changed in saving it; pure."""

from __future__ import annotations

import csv
import io
import itertools
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

_DELIMITERS: Final = ",;\t"
# Characters of the header; the time of ``csv.Sniffer`` grows with their square.
MAX_SNIFFED: Final = 200
# Excel's optional first line.
_DELIMITER_LINE: Final = re.compile(r"\Asep=.$", re.MULTILINE)
_FRACTION: Final = re.compile(r"\d+(?P<mark>[.,])\d+([eE][+-]?\d+)?")
# Either a fraction, or an integer with a thousands separator.
_AMBIGUOUS: Final = re.compile(r"[1-9]\d{0,2}[.,]\d{3}")
_ZERO_FRACTION: Final = re.compile(r"\.0+$")


class Sheet:
    """The header and the rows of a file, without empty rows and columns; raises UsageError."""

    def __init__(self, text: str) -> None:
        text = _DELIMITER_LINE.sub("", text)
        header = text.lstrip().partition("\n")[0][:MAX_SNIFFED]
        try:
            self._delimiter = csv.Sniffer().sniff(header, _DELIMITERS).delimiter
        except csv.Error:
            # An empty file, or one column: ``mismatch`` names what it lacks.
            self._delimiter = ","
        reader = csv.reader(io.StringIO(text), delimiter=self._delimiter, skipinitialspace=True)
        try:
            lines = [(reader.line_num, [cell.strip() for cell in cells]) for cells in reader]
        except csv.Error as error:
            raise UsageError(f"line {reader.line_num} is not valid CSV: {error}") from None
        self._lines = [(number, cells) for number, cells in lines if any(cells)]
        self._header = self._lines.pop(0)[1] if self._lines else []
        self.columns = [name for name in self._header if name]

    def mismatch(self, required: Collection[str], optional: Collection[str]) -> str:
        """Return how the columns differ from the expected ones in any order, or ""."""
        for name in required:
            if name not in self.columns:
                return f"its first line lacks the column {name!r}"
        for name in self.columns:
            if (name not in required and name not in optional) or self.columns.count(name) > 1:
                return f"saving would lose its additional column {name!r}"
        return ""

    def rows(self, numeric: Collection[str]) -> Iterator[tuple[int, dict[str, str]]]:
        """Yield each row with the number of its line, and with decimal points."""
        rows = [(number, self._by_column(number, cells)) for number, cells in self._lines]
        marks = {
            found["mark"]
            for _, row in rows
            for name in numeric
            if (found := _FRACTION.fullmatch(row.get(name, "")))
            and not _AMBIGUOUS.fullmatch(found[0])
        } or ({".", ","} if self._delimiter == ";" else {"."})
        for number, row in rows:
            for name, cell in row.items():
                found = _FRACTION.fullmatch(cell)
                if found and found["mark"] in marks:
                    pointed = cell.replace(",", ".")
                    row[name] = _ZERO_FRACTION.sub("", pointed) if name in numeric else pointed
                elif found and name in numeric:
                    raise UsageError(
                        f"line {number}: {name} is {cell!r}, which is ambiguous; save the file "
                        "without thousands separators"
                    )
                elif found and self._delimiter != ",":
                    # A swept value can be the file's only number with a decimal comma.
                    row[name] = cell.replace(",", ".")
            yield number, row

    def _by_column(self, number: int, cells: list[str]) -> dict[str, str]:
        row = {}
        for name, cell in itertools.zip_longest(self._header, cells, fillvalue=""):
            if name:
                row[name] = cell
            elif cell:
                raise UsageError(f"line {number}: {cell!r} is in no column, and would be lost")
        return row
