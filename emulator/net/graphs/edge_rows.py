"""Splits the two kinds of edge lists into rows of cells.

A CSV file has a header whose names are separated by commas, semicolons, tabs or bars.  From there
on, ``csv`` reads all of it, so a cell can have any text.  Any other file is a typed list, as people
and networkx write it: it has one edge in each line, and may have comments.
"""

from __future__ import annotations

import csv
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.file_format import MAX_LINES

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

# Of a cell or a typed line: room for two labels and a dozen attributes.
MAX_LENGTH: Final = 1000

SOURCES: Final = ("source", "src", "from")
TARGETS: Final = ("target", "destination", "dest", "dst", "to")
_SEPARATORS: Final = "\t;,|"
# With the line by which Excel declares a separator.
_COMMENT: Final = re.compile(r"^\s*[#%].*|\s#\s.*|^sep=.$")
# Unlike "#" and "Port #", this cannot be part of a column's name.
_COMMENT_SIGN: Final = re.compile(r"^ *[#%] | # ")


class Row(NamedTuple):
    """The cells of a row, and the text of the dict that networkx appends, as in ``a b {…}``."""

    line: int
    cells: list[str]
    attributes: str = ""


def is_header(cells: Sequence[str]) -> bool:
    """Return whether cells name the columns of both ends."""
    names = {cell.strip().lower() for cell in cells}
    return not (names.isdisjoint(SOURCES) or names.isdisjoint(TARGETS))


def is_csv(text: str) -> bool:
    """Return whether a text has the header of a CSV edge list."""
    return _csv_header(text.split("\n", MAX_LINES)) is not None


def read_rows(text: str, file_name: str) -> list[Row]:
    """Return the rows that are not empty; raises UsageError with the file and the line."""
    lines = text.removesuffix("\n").split("\n")
    if len(lines) > MAX_LINES:
        raise UsageError(f"{file_name}: more than {MAX_LINES} lines")
    header = _csv_header(lines)
    rows = _csv_rows(lines, *header, file_name) if header else _typed_rows(lines, file_name)
    return [row for row in rows if any(row.cells)]


def _csv_header(lines: Sequence[str]) -> tuple[int, str] | None:
    """Return the index of the header's line and its separator."""
    for index, line in enumerate(lines):
        if len(line) > MAX_LENGTH or _COMMENT_SIGN.search(line):
            continue
        for separator in (each for each in _SEPARATORS if each in line):
            if is_header(_cells(line, separator)):
                return index, separator
    return None


def _csv_rows(lines: Sequence[str], start: int, separator: str, file_name: str) -> Iterator[Row]:
    # Without ``strict``, a quotation mark that is not closed would swallow the following rows.
    reader = csv.reader(
        (f"{line}\n" for line in lines[start:]),
        delimiter=separator,
        skipinitialspace=True,
        strict=True,
    )
    number = start + 1
    try:
        for found in reader:
            cells = [" ".join(cell.split()) for cell in found]
            if any(len(cell) > MAX_LENGTH for cell in cells):
                raise UsageError(f"{file_name}:{number}: a cell has over {MAX_LENGTH} characters")
            has_dict = bool(cells) and cells[-1].startswith("{") and cells[-1].endswith("}")
            yield Row(number, cells[:-1], cells[-1]) if has_dict else Row(number, cells)
            number = start + reader.line_num + 1
    except csv.Error as error:
        raise UsageError(
            f"{file_name}:{number}: not valid CSV ({error}); close each quoted cell directly "
            "before its separator, and double the quotation marks inside it"
        ) from None


def _typed_rows(lines: Sequence[str], file_name: str) -> Iterator[Row]:
    for number, line in enumerate(lines, 1):
        if len(line) > MAX_LENGTH:
            raise UsageError(f"{file_name}:{number}: the line has over {MAX_LENGTH} characters")
    parts = [_COMMENT.sub("", line).rstrip().partition("{") for line in lines]
    # A separator is in every line; otherwise blanks and tabs separate the cells.
    unquoted = [re.sub(r'"[^"]*"', "", text).strip() for text, _, _ in parts if text.strip()]
    separator = next((each for each in _SEPARATORS if all(each in x for x in unquoted)), " ")
    for number, (line, (text, _, attributes)) in enumerate(zip(lines, parts, strict=True), 1):
        where = f"{file_name}:{number}"
        is_cut = text.strip() and separator != " " and separator in line.partition(" # ")[2]
        if text.count('"') % 2 or (is_cut and not attributes and text.count(separator) < 2):
            raise UsageError(
                f"{where}: a quotation mark is not closed, or a comment has cut a cell; to have "
                "the file read as CSV, add a header such as 'source,target,cost'"
            )
        cells = _cells(text.replace("\t", " ") if separator == " " else text, separator)
        yield Row(number, [" ".join(cell.split()) for cell in cells], attributes)


def _cells(line: str, separator: str) -> list[str]:
    return next(csv.reader([line], delimiter=separator, skipinitialspace=True))
