"""A report in GitHub's Markdown, shortened to fit a comment on a pull request."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.output.sections import sections, summary
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.output.connections import Line
    from podwire.apps.reach.output.sections import Section
    from podwire.apps.reach.result import Reachability

# These three limits count characters.  GitHub rejects a comment of more than 65,536, and the
# entries must leave space for the titles and the summary.
MAX_ENTRIES: Final = 62_000
# The urgent sections can take this much of it; the others share what is left.
MAX_URGENT: Final = 54_000
# One name, sentence or cause; a longer one would crowd out the entries after it.
MAX_WORDS: Final = 1500
_TABLE_HEADER: Final = ("| | From | To | Ports | Remarks |", "|---|---|---|---|---|")


def markdown(report: Reachability) -> str:
    """Return the report in GitHub's Markdown, without a final newline."""
    blocks = []
    if sentence := summary(report):
        blocks.append(f"**{sentence}**")
    parts = list(sections(report))
    urgent = _fitted([part for part in parts if part.is_urgent], MAX_URGENT)
    remaining = MAX_ENTRIES - sum(map(_size, urgent.values()))
    entries = urgent | _fitted([part for part in parts if not part.is_urgent], remaining)
    for section in parts:
        blocks.append(f"### {section.title}")
        blocks += _blocks(section, entries[section.title])
    return "\n\n".join(blocks)


def _fitted(parts: Sequence[Section], space: int) -> dict[str, list[str]]:
    """Return the entries that fit, by title; short sections leave their space to long ones."""
    entries = {part.title: _entries(part, space) for part in parts}
    by_size = sorted(parts, key=lambda part: _size(entries[part.title]))
    for index, part in enumerate(by_size):
        entries[part.title] = _entries(part, space // (len(parts) - index))
        space -= _size(entries[part.title])
    return entries


def _size(entries: Sequence[str]) -> int:
    return sum(len(entry) + 1 for entry in entries)


def _entries(section: Section, space: int) -> list[str]:
    """Format the first lines of a section, as many as fit."""
    entries = []
    for line in section.lines:
        entry = _table_row(line) if line.target else _list_item(line)
        space -= len(entry) + 1
        if space < 0:
            break
        entries.append(entry)
    return entries


def _blocks(section: Section, entries: Sequence[str]) -> list[str]:
    """Return a list of the sentences, a table of the connections, and the number of the rest."""
    blocks = []
    if items := [entry for entry in entries if entry.startswith("-")]:
        blocks.append("\n".join(items))
    if rows := [entry for entry in entries if entry.startswith("|")]:
        blocks.append("\n".join([*_TABLE_HEADER, *rows]))
    if omitted := len(section.lines) - len(entries):
        blocks.append(f"{omitted:,} more are in the other formats.")
    return blocks


def _list_item(line: Line) -> str:
    remarks = f"({line.remarks})" if line.remarks else ""
    return f"- {_lines(_code(line.source), remarks, *map(_code, line.causes))}"


def _table_row(line: Line) -> str:
    remarks = _lines(line.remarks, *map(_code, line.causes))
    cells = line.mark, _code(line.source), _code(line.target), line.ports, remarks
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _lines(*parts: str) -> str:
    """Put each part that is not empty on a line of its own."""
    return "<br>".join(filter(None, parts))


def _code(words: str) -> str:
    """Return a code span, in which nothing is markup, a link or a mention."""
    if not words:
        return ""
    if len(words) > MAX_WORDS:
        words = f"{words[:MAX_WORDS]}… (the rest is in the other formats)"
    # The fence must be longer than any run of backticks inside, and must not touch one.
    longest_run = max(map(len, re.findall("`+", words)), default=0)
    fence = "`" * (longest_run + 1)
    padding = " " if longest_run else ""
    # A backslash before a bar would undo the bar's escape in a table.
    words = printable(words).replace("\\|", "\\ |")
    return f"{fence}{padding}{words}{padding}{fence}"
