"""Draws a large report as a matrix, with a row for each client and a column for each target.

Ends that belong to the same groups of connections are treated alike, so they share a row and a
column.  A column has the number of its row instead of a name.  Lengths are in pixels.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.ranges import ALL_PORTS
from podwire.apps.reach.core.report import OUTSIDE
from podwire.apps.reach.output.connections import Lister, label_ports
from podwire.apps.reach.output.groups import Side
from podwire.apps.reach.output.names import is_service
from podwire.emulator.base.text.printable import printable
from podwire.map.core.element import Element, element

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.apps.reach.core.report import Connection
    from podwire.apps.reach.output.groups import Group
    from podwire.apps.reach.result import Reachability

# With more rows than this, those with changes and findings are drawn first.
MAX_ROWS: Final = 120
MAX_LABEL: Final = 64
MAX_TOOLTIP: Final = 400
# The colors of cells, the most important one first, each with its class in picture.css.
_LEGEND: Final = {
    "closed": "closed",
    "opened": "opened",
    "unknown": "unknown",
    "limited": "partly open",
    "all-ports": "open on all ports",
    "some-ports": "open on some ports",
}
_CHARACTER_WIDTH: Final = 7.4
# Cells shrink from the largest to the smallest size, to keep the matrix within this width.
_WIDTH: Final = 700
_MAX_CELL: Final = 34
_MIN_CELL: Final = 13
_GUIDE_COLUMNS: Final = 5
_MARGIN: Final = 12
_HEADER_HEIGHT: Final = 84
_MIN_WIDTH: Final = 900


class _Block(NamedTuple):
    """A group of connections, and the color of its cells."""

    color: str
    group: Group


class _Row(NamedTuple):
    """Ends that are treated alike; those of the input come first."""

    ends: list[str]
    name: str
    findings: list[str]


def scene(
    report: Reachability,
    by_kind: Mapping[str, Sequence[Connection]],
    ends: Collection[str],
    findings: Mapping[str, str],
) -> Element:
    """Draw the connections of each kind of arrow; ``findings`` has a summary for some ends."""
    lister = Lister(report)
    blocks = []
    for kind, connections in by_kind.items():
        for group in lister.groups(connections):
            blocks.append(_Block(_color(kind, group), group))
    classes = _alike(ends, blocks, findings)
    rows = []
    of_input = set(report.names) - set(report.stand_ins)
    for members in sorted(classes[:MAX_ROWS], key=lambda alike: (is_service(alike[0]), alike)):
        members.sort(key=lambda end: end not in of_input)
        summaries = [findings[end] for end in members if end in findings]
        rows.append(_Row(members, lister.namer.name(Side(tuple(members))), summaries))

    size = max(_MIN_CELL, min(_MAX_CELL, _WIDTH // len(rows)))
    longest = max(len(_label(row)) for row in rows)
    left = _MARGIN + round((longest + 5) * _CHARACTER_WIDTH)
    cells = _cells(rows, blocks, report._unprobed | {(OUTSIDE, OUTSIDE)})
    matrix = element(
        "g",
        *(_row(index, rows, cells[index], size) for index in range(len(rows))),
        *_column_numbers(len(rows), size),
        _guides(len(rows), size),
        transform=f"translate({left} {_HEADER_HEIGHT})",
    )
    header = _header(blocks, has_findings=bool(findings), omitted=len(classes) - len(rows))
    width = max(_MIN_WIDTH, left + size * len(rows) + _MARGIN)
    height = _HEADER_HEIGHT + size * len(rows) + _MARGIN
    return element("svg", *header, matrix, viewBox=f"0 0 {width} {height}", width=width, role="img")


def _color(kind: str, group: Group) -> str:
    if kind != "open":
        return kind
    return "all-ports" if group.label.ports == ALL_PORTS else "some-ports"


def _alike(
    ends: Collection[str], blocks: Sequence[_Block], findings: Collection[str]
) -> list[list[str]]:
    """Partition the ends by the blocks that they are in; those that need attention come first."""
    places: dict[str, list[tuple[int, bool]]] = {end: [] for end in ends}
    notable = set(findings)
    for index, (color, group) in enumerate(blocks):
        for is_source, side in ((True, group.sources), (False, group.targets)):
            for end in side.members:
                places.setdefault(end, []).append((index, is_source))
            if color in ("closed", "opened"):
                notable.update(side.members)
    classes = defaultdict(list)
    for end in sorted(places):
        classes[tuple(places[end]), end in findings, is_service(end)].append(end)
    return sorted(classes.values(), key=lambda members: members[0] not in notable)


def _cells(
    rows: Sequence[_Row], blocks: Sequence[_Block], unprobed: Collection[tuple[str, str]]
) -> list[dict[int, list[_Block]]]:
    """Return for each row the blocks that cover each of its columns."""
    index_of = {row.ends[0]: index for index, row in enumerate(rows)}
    cells: list[dict[int, list[_Block]]] = [defaultdict(list) for _ in rows]
    for block in blocks:
        columns = [index_of[end] for end in block.group.targets.members if end in index_of]
        for source in block.group.sources.members:
            if source not in index_of:
                continue
            index = index_of[source]
            for column in columns:
                if block.color == "closed" or _is_probed(rows[index], rows[column], unprobed):
                    cells[index][column].append(block)
    return cells


def _is_probed(sources: _Row, targets: _Row, unprobed: Collection[tuple[str, str]]) -> bool:
    for source in sources.ends:
        if any((source, target) not in unprobed for target in targets.ends):
            return True
    return False


def _row(
    index: int, rows: Sequence[_Row], cells: Mapping[int, Sequence[_Block]], size: int
) -> Element:
    """Draw a row's name, its number and its cells, each with a tooltip."""
    row = rows[index]
    label = element(
        "text",
        element("title", _shortened("; ".join([row.name, *row.findings]), MAX_TOOLTIP)),
        f"{_label(row)} {index + 1}",
        x=-6,
        y=size / 2 + 4,
        text_anchor="end",
        class_="flagged" if row.findings else None,
    )
    parts = [label]
    # A Service is never a client, so its row only names a column.
    if not is_service(row.ends[0]):
        parts.append(element("rect", width=size * len(rows) - 1, height=size - 1, class_="band"))
    for column, blocks in sorted(cells.items()):
        tooltip = [f"{_label(row)} -> {_label(rows[column])}"]
        for color, group in blocks:
            tooltip.append(f"{label_ports(group.label)} ({_LEGEND[color]})")
        color = min((block.color for block in blocks), key=list(_LEGEND).index)
        title = element("title", "\n".join(tooltip))
        side = size - 1
        parts.append(
            element("rect", title, x=column * size, width=side, height=side, class_=f"cell {color}")
        )
    return element("g", *parts, transform=f"translate(0 {index * size})", class_="row")


def _label(row: _Row) -> str:
    """Return a row's name, or if that is too long, its first end and the number of the others."""
    if len(row.name) <= MAX_LABEL or len(row.ends) == 1:
        return _shortened(row.name, MAX_LABEL)
    others = f" and {len(row.ends) - 1} more"
    return _shortened(row.ends[0], MAX_LABEL - len(others)) + others


def _shortened(text: str, limit: int) -> str:
    text = printable(text)
    return text if len(text) <= limit else f"{text[: limit - 1]}…"


def _column_numbers(count: int, size: int) -> Iterator[Element]:
    """Draw the numbers above the columns; they are turned if the columns are narrow."""
    for index in range(count):
        middle = (index + 0.5) * size
        if size < 2 * _MIN_CELL:
            turned = f"translate({middle + 4:.0f} -4) rotate(-90)"
            yield element("text", str(index + 1), transform=turned)
        else:
            yield element("text", str(index + 1), x=middle, y=-6, text_anchor="middle")


def _guides(count: int, size: int) -> Element:
    """Draw vertical lines, which lead the eye from a cell to its column's number."""
    columns = range(_GUIDE_COLUMNS, count, _GUIDE_COLUMNS)
    lines = [f"M{column * size - 0.5} 0v{count * size}" for column in columns]
    return element("path", d="".join(lines), class_="guide")


def _header(blocks: Sequence[_Block], *, has_findings: bool, omitted: int) -> list[Element]:
    """Draw a line that explains the matrix, and one for the colors that occur."""
    explanation = "Each row is a client; each column is the target that has this row number."
    if omitted:
        explanation += f" {omitted:,} more rows are not drawn."
    used = {block.color for block in blocks}
    entries = [element("tspan", "gray: blocked or not probed")]
    for color, text in reversed(_LEGEND.items()):
        if color in used:
            entries.append(element("tspan", f"■ {text}", dx=16, class_=color))
    if has_findings:
        entries.append(element("tspan", "red name: has a finding", dx=16, class_="closed"))
    return [
        element("text", explanation, x=_MARGIN, y=20),
        element("text", *entries, x=_MARGIN, y=40, class_="legend"),
    ]
