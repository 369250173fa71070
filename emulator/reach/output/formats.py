"""A report as text, Markdown and JSON."""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.text.printable import printable
from podwire.emulator.reach.core.ranges import address_spans
from podwire.emulator.reach.output.sections import sections, summary

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.reach.core.report import Connection
    from podwire.emulator.reach.output.sections import Line, Section
    from podwire.emulator.reach.result import Reachability

# GitHub rejects a longer comment than 65,536 characters; this is the share of one section.
MAX_MARKDOWN_SECTION: Final = 12_000


def text(report: Reachability) -> str:
    """Return the text, without a final newline."""
    blocks = [
        [f"{each.title}:", *(part for line in each.lines for part in _text_lines(line))]
        for each in sections(report)
    ]
    blocks += [[each] for each in [summary(report)] if each]
    return "\n\n".join("\n".join(map(printable, block)) for block in blocks)


def _text_lines(line: Line) -> Iterator[str]:
    entry = f"{line.source} -> {line.target}: {line.ports}" if line.target else line.source
    yield "  " + " ".join(filter(None, (line.mark, entry, line.remarks and f"({line.remarks})")))
    if line.cause:
        yield f"      Cause: {line.cause}"


def markdown(report: Reachability) -> str:
    """Return GitHub's Markdown, without a final newline."""
    blocks = [f"**{each}**" for each in [summary(report)] if each]
    for section in sections(report):
        lines, size = list[str](), 0
        for line in _markdown_lines(section):
            if (size := size + len(line)) > MAX_MARKDOWN_SECTION:
                shown = len(lines) - 2 * bool(section.lines[0].target)
                lines.append(f"\n{len(section.lines) - shown:,} more are in the other formats.")
                break
            lines.append(line)
        blocks += f"### {section.title}", "\n".join(lines)
    return "\n\n".join(blocks)


def _markdown_lines(section: Section) -> Iterator[str]:
    if not section.lines[0].target:
        for each in section.lines:
            parts = _code(each.source), each.remarks and f"({each.remarks})", _code(each.cause)
            yield f"- {'<br>'.join(filter(None, parts))}"
        return
    yield from ("| | From | To | Ports | Remarks |", "|---|---|---|---|---|")
    for each in section.lines:
        remarks = "<br>".join(filter(None, (each.remarks, _code(each.cause))))
        cells = each.mark, _code(each.source), _code(each.target), each.ports, remarks
        yield "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _code(words: str) -> str:
    """Return a code span, in which nothing is markup, a link or a mention."""
    fence = "`" * (max(map(len, re.findall("`+", words)), default=0) + 1)
    space = " " * ("`" in words)
    # A backslash before a bar would undo the bar's escape in a table.
    words = printable(words).replace("\\|", "\\ |")
    return words and f"{fence}{space}{words}{space}{fence}"


def document(report: Reachability) -> dict[str, Any]:
    """Return the JSON document; ``diff`` is null unless two states were compared."""
    diff = {"opened": report.opened, "closed": report.closed}
    return {
        "ok": report.ok,
        "connections": [*map(_connection, report.connections)],
        "diff": {k: [*map(_connection, v)] for k, v in diff.items()} if report.is_diff else None,
        "flows": [{**asdict(each), "ok": each.ok} for each in report.flows],
        "findings": [*map(asdict, report.findings)],
        "notes": [*report.notes],
        "names": [*report.names],
    }


def _connection(each: Connection) -> dict[str, Any]:
    return {
        "source": each.source,
        "target": each.target,
        "addresses": address_spans(each.addresses),
        "ports": {protocol: [*map(list, spans)] for protocol, spans in each.ports.items()},
        "verdict": each.verdict,
        "depends_on_plugin": each.depends_on_plugin,
        "cause": each.cause,
    }
