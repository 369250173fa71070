"""Parses an edge list, as people type it and as networkx, Gephi and spreadsheets save it.

Each line has the two ends of a two-way link, and optionally a weight, which is the link's cost.
Blanks, tabs, commas or semicolons separate them.  A header such as ``Source,Target`` selects the
columns by name, and text above it is skipped.  As in GML, parallel edges are one link.  Other
columns and attributes have no effect; see ``unused_measurements.py``.
"""

from __future__ import annotations

import csv
import re
import unicodedata
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.file_format import MAX_LINES
from podwire.emulator.net.graphs.graph import (
    DEFAULT_COST,
    MAX_COST,
    Graph,
    check_size,
    link_between,
)
from podwire.emulator.net.graphs.node_names import node_names
from podwire.emulator.net.graphs.unused_measurements import describe_unused

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.net.graphs.graph import Pair

# Room for two labels and a dozen attributes.
MAX_LINE_LENGTH: Final = 1000

_SOURCES: Final = ("source", "src", "from")
_TARGETS: Final = ("target", "destination", "dest", "dst", "to")
_COSTS: Final = ("cost", "weight")
# Ignoring these columns would silently change an experiment.
_IMPAIRMENTS: Final = ("loss", "latency", "delay")
# What people draw between two nodes.
_TWO_WAY_SIGN: Final = re.compile(r"[-=\N{EN DASH}\N{EM DASH}↔]+|<[-=]*>")
_ONE_WAY_SIGN: Final = re.compile(r"[-=]*>|<[-=]*|[←→]")
# With the line by which Excel declares a separator.
_COMMENT: Final = re.compile(r"^\s*[#%].*|\s#\s.*|^sep=.$")
# An entry of the dict that networkx appends by default, as in "a b {'weight': 3}".
_ATTRIBUTE: Final = re.compile(r"""['"](\w+)['"]: *([^,}]*)""")
# Also an entry that cannot have an effect, such as one with blanks in its name, or a nested one.
# The value may be a string, the start of a list, or a number in a call such as "np.float64(1.5)".
_ANY_ATTRIBUTE: Final = re.compile(
    r"""(?P<name>'[^']*'|"[^"]*"|\b\w+) *[:=] *(?:[\w.]*[(\[])*"""
    r"""(?P<value>'[^']*'|"[^"]*"|[^,{})\]]*)"""
)


class _Row(NamedTuple):
    cells: list[str]
    attributes: dict[str, str]
    # The names and values of all entries of the dict.
    entries: list[tuple[str, str]]


class _Edge(NamedTuple):
    ends: tuple[str, str]
    cost: int
    # The names and values of its other columns and attributes.
    unused: list[tuple[str, str]]


def parse_edge_list(text: str, file_name: str) -> Graph:
    """Return the graph; raises UsageError with the file and, if possible, the line."""
    lines = text.removesuffix("\n").split("\n")
    if len(lines) > MAX_LINES:
        raise UsageError(f"{file_name}: more than {MAX_LINES} lines")
    rows: dict[int, _Row] = {}
    edges, number, separator = [], 0, _separator(lines)
    try:
        for number, line in enumerate(lines, 1):
            if (row := _row(line, separator)).cells:
                rows[number] = row
        header_line = next((at for at, row in rows.items() if _is_header(row)), 0)
        header = rows[header_line].cells if header_line else []
        for number, row in rows.items():
            if number > header_line and not _is_header(row):
                edges.append(_edge(row, header))
    except UsageError as error:
        raise UsageError(f"{file_name}:{number}: {error}") from None
    try:
        if not header:
            _reject_unknown_header(edges)
        return _graph(edges)
    except UsageError as error:
        raise UsageError(f"{file_name}: {error}") from None


def _separator(lines: Sequence[str]) -> str:
    """Return the separator that most lines have; a blank if there is none."""
    texts = (_COMMENT.sub("", line).partition("{")[0].strip() for line in lines)
    unquoted = [re.sub(r'"[^"]*"', "", text) for text in texts if text]
    counts = {each: sum(each in text for text in unquoted) for each in "\t;,|"}
    return next((each for each, count in counts.items() if 2 * count > len(unquoted)), " ")


def _row(line: str, separator: str) -> _Row:
    if len(line) > MAX_LINE_LENGTH:
        raise UsageError(f"the line is longer than {MAX_LINE_LENGTH} characters")
    text, _, attributes = _COMMENT.sub("", line).rstrip().partition("{")
    if text.count('"') % 2:
        raise UsageError("a quotation mark is not closed; write each edge on one line")
    if separator == " " or (separator == "\t" and separator not in text):
        # Typed files mix tabs and blanks.
        text, separator = text.replace("\t", " "), " "
    found = next(csv.reader([text], delimiter=separator, skipinitialspace=True))
    cells = [" ".join(cell.split()) for cell in found]
    entries = [
        (name.strip("'\""), value.strip("'\" "))
        for name, value in _ANY_ATTRIBUTE.findall(attributes)
    ]
    return _Row(cells if any(cells) else [], dict(_ATTRIBUTE.findall(attributes)), entries)


def _is_header(row: _Row) -> bool:
    names = {cell.lower() for cell in row.cells}
    return not (names.isdisjoint(_SOURCES) or names.isdisjoint(_TARGETS))


def _edge(row: _Row, header: Sequence[str]) -> _Edge:
    cells = row.cells if header else _without_sign([*filter(None, row.cells)])
    columns = [name.lower() for name in header] or ("source", "target", "cost")
    values = row.attributes | dict(zip(columns, cells, strict=False))

    def value_of(names: Sequence[str]) -> str:
        return next(filter(None, map(values.get, names)), "")

    ends = value_of(_SOURCES), value_of(_TARGETS)
    if not all(ends) or any(cells[len(columns) :]):
        raise UsageError(
            f"expected an edge such as 'a b' or 'a,b,COST', got {' '.join(cells)!r}; a topology "
            "file is an edge list, GML or GraphML, or begins with 'nodes COUNT'"
        )
    if value_of(_IMPAIRMENTS):
        raise UsageError(
            "an edge list cannot set loss or latency; remove them, or begin the file with "
            "'nodes COUNT' and write 'link 0 1 latency=20ms'"
        )
    cost = value_of(_COSTS)
    return _Edge(ends, _cost(cost), [*_unused(header or columns, cells, row, cost)])


def _unused(
    columns: Sequence[str], cells: Sequence[str], row: _Row, cost: str
) -> Iterator[tuple[str, str]]:
    """Yield the names and values of an edge's cells and attributes, except for its cost."""
    # pandas and R save their row numbers in a first column without a name.
    names = [name or (f"column {at}" if at > 1 else "row") for at, name in enumerate(columns, 1)]
    for name, value in [*zip(names, cells, strict=False), *row.entries]:
        if name.lower() not in _COSTS or value != cost:
            yield name, value


def _without_sign(cells: list[str]) -> list[str]:
    """Remove the dash of ``1 - 2``, which would otherwise be a node, with 2 as the cost."""
    sign = cells[1] if len(cells) > 1 else ""
    if _ONE_WAY_SIGN.fullmatch(sign):
        raise UsageError(
            f"the links of an edge list are two-way; remove {sign!r}, or begin the file with "
            "'nodes COUNT' and write 'cut 0 1 one-way'"
        )
    return [cells[0], *cells[2:]] if _TWO_WAY_SIGN.fullmatch(sign) else cells


def _cost(text: str) -> int:
    if not text:
        return DEFAULT_COST
    # Three zeros could follow a thousands separator.
    found = re.fullmatch(r"([0-9]+)([.,]00?)?", text)
    if found is None or not 1 <= int(found[1]) <= MAX_COST:
        raise UsageError(
            f"after the two nodes, expected a cost, an integer from 1 to {MAX_COST}, got {text!r}; "
            "round or remove weights, and quote names that contain blanks"
        )
    return int(found[1])


def _reject_unknown_header(edges: Sequence[_Edge]) -> None:
    """Reject a first line such as ``Router A,Router B``, which would add two nodes."""
    others = {end for edge in edges[1:] for end in edge.ends}
    if others and others.isdisjoint(edges[0].ends):
        raise UsageError(
            f"{' '.join(edges[0].ends)!r} is connected to nothing else; if it is a title or a "
            "header, replace it with 'source,target', and otherwise add that line above it"
        )


def _reject_two_spellings(labels: Sequence[str]) -> None:
    """Reject labels such as ``R1`` and ``r1``, which would split a node in two."""
    seen: dict[str, str] = {}
    for label in labels:
        key = unicodedata.normalize("NFKC", label).casefold().strip(".,;")
        if seen.setdefault(key, label) != label:
            raise UsageError(
                f"{seen[key]!a} and {label!a} may be the same node; use one spelling, or rename one"
            )


def _graph(edges: Sequence[_Edge]) -> Graph:
    labels = [*dict.fromkeys(end for edge in edges for end in edge.ends)]
    _reject_two_spellings(labels)
    if all(label.isdecimal() for label in labels):
        labels.sort(key=int)
    numbers = {label: number for number, label in enumerate(labels)}
    costs: dict[Pair, int] = {}
    for (one, other), cost, _ in edges:
        link = link_between(numbers[one], numbers[other])
        if one != other and costs.setdefault(link, cost) != cost:
            raise UsageError(
                f"the link between {one!r} and {other!r} has two costs; one applies to both "
                "directions"
            )
    check_size(len(labels), len(costs))
    if not costs:
        raise UsageError("no edge connects two different nodes")
    directions = {*costs, *((other, one) for one, other in costs)}
    declared = {link: cost for link, cost in costs.items() if cost != DEFAULT_COST}
    unused = describe_unused(each for edge in edges for each in edge.unused)
    return replace(
        Graph.of_directions(node_names(labels), directions), costs=declared, unused=unused
    )
