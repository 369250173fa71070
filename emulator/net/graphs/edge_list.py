"""Parses an edge list, as people type it and as networkx, Gephi and spreadsheets save it.

Each row (``edge_rows.py``) has the two ends of a two-way link, and optionally a weight, which is
the link's cost.  A header such as ``Source,Target`` selects the columns by name, and text above it
is skipped.  As in GML, parallel edges are one link.  Other columns and attributes have no effect;
see ``unused_measurements.py``.
"""

from __future__ import annotations

import re
import unicodedata
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.edge_rows import SOURCES, TARGETS, Row, is_header, read_rows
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
    from collections.abc import Container, Iterator, Sequence

    from podwire.emulator.net.graphs.graph import Pair

_COMMENT_SIGNS: Final = ("#", "%")
_COSTS: Final = ("cost", "weight")
# Ignoring these columns would silently change an experiment.
_IMPAIRMENTS: Final = ("loss", "latency", "delay")
# What people draw between two nodes.
_TWO_WAY_SIGN: Final = re.compile(r"[-=\N{EN DASH}\N{EM DASH}↔]+|<[-=]*>")
_ONE_WAY_SIGN: Final = re.compile(r"[-=]*>|<[-=]*|[←→]")
# An entry of the dict that networkx appends by default, as in "a b {'weight': 3}".
_ATTRIBUTE: Final = re.compile(r"""['"](\w+)['"]: *([^,}]*)""")
# Also an entry that cannot have an effect, such as one with blanks in its name, or a nested one.
# The value may be a string, the start of a list, or a number in a call such as "np.float64(1.5)".
_ANY_ATTRIBUTE: Final = re.compile(
    r"""(?P<name>'[^']*'|"[^"]*"|\b\w+) *[:=] *(?:[\w.]*[(\[])*"""
    r"""(?P<value>'[^']*'|"[^"]*"|[^,{})\]]*)"""
)


class _Edge(NamedTuple):
    ends: tuple[str, str]
    cost: int
    # The names and values of its other columns and attributes.
    unused: list[tuple[str, str]]


def parse_edge_list(text: str, file_name: str) -> Graph:
    """Return the graph; raises UsageError with the file and, if possible, the line."""
    rows = read_rows(text, file_name)
    first = next((row for row in rows if is_header(row.cells)), None)
    header, header_line = (first.cells, first.line) if first else ([], 0)
    inner = {cell for row in rows for cell in row.cells[1:]}
    edges = []
    for row in rows:
        if row.line <= header_line or is_header(row.cells) or _is_only_a_remark(row):
            continue
        try:
            edges.append(_edge(row, header))
            if header:
                _reject_comment(row, edges[-1], inner)
        except UsageError as error:
            raise UsageError(f"{file_name}:{row.line}: {error}") from None
    try:
        if not header:
            _reject_unknown_header(edges)
        return _graph(edges)
    except UsageError as error:
        raise UsageError(f"{file_name}: {error}") from None


def _is_only_a_remark(row: Row) -> bool:
    return row.cells[0].startswith(_COMMENT_SIGNS) and not any(row.cells[1:])


def _reject_comment(row: Row, edge: _Edge, inner: Container[str]) -> None:
    """Reject a row of a CSV file whose comment would become an edge, or part of a node's name.

    ``inner`` has the cells of all columns but the first; the node ``#1`` may be among them.
    """
    first, last = row.cells[0], row.cells[-1]
    is_disabled = first.startswith(_COMMENT_SIGNS) and first in edge.ends
    is_name = first in inner or all(end.startswith(_COMMENT_SIGNS) for end in edge.ends)
    if (is_disabled and not is_name) or (last in edge.ends and " # " in last):
        raise UsageError(
            "this row seems to have a comment, which a CSV file cannot have; delete the comment, "
            "or rename the node"
        )


def _edge(row: Row, header: Sequence[str]) -> _Edge:
    cells = row.cells if header else _without_sign([*filter(None, row.cells)])
    columns = [name.lower() for name in header] or ("source", "target", "cost")
    values = dict(_ATTRIBUTE.findall(row.attributes)) | dict(zip(columns, cells, strict=False))

    def value_of(names: Sequence[str]) -> str:
        return next(filter(None, map(values.get, names)), "")

    ends = value_of(SOURCES), value_of(TARGETS)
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
    columns: Sequence[str], cells: Sequence[str], row: Row, cost: str
) -> Iterator[tuple[str, str]]:
    """Yield the names and values of an edge's cells and attributes, except for its cost."""
    # pandas and R save their row numbers in a first column without a name.
    names = [name or (f"column {at}" if at > 1 else "row") for at, name in enumerate(columns, 1)]
    entries = [
        (name.strip("'\""), value.strip("'\" "))
        for name, value in _ANY_ATTRIBUTE.findall(row.attributes)
    ]
    for name, value in [*zip(names, cells, strict=False), *entries]:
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
