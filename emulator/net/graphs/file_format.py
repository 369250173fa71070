"""Parses and writes Podwire's own topology format, which docs/topologies.md describes."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.fault_settings import parse_setting
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.graph import (
    DEFAULT_COST,
    MAX_COST,
    MAX_LATENCY_S,
    Graph,
    check_size,
    full_mesh,
    link_between,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.graphs.graph import Pair

# Room for two lines about each link of the largest cluster, with comments.
MAX_LINES: Final = 20_000
# Without its comment; the longest useful statement has about 50 characters.
MAX_STATEMENT_LENGTH: Final = 200
# Each can be a separate fault, and a node's work to apply faults is quadratic in their number.
MAX_IMPAIRED_LINKS: Final = 500

_USAGE: Final = {
    "link": "link NODE NODE [loss=PERCENT] [latency=TIME] [cost=NUMBER]",
    "cut": "cut NODE NODE [one-way]",
    "impair": "impair NODE NODE [loss=PERCENT] [latency=TIME] [cost=NUMBER]",
    "name": "name NUMBER NAME",
}
# A host name that is not a number.
_NAME: Final = re.compile(r"(?![0-9]+$)[a-z0-9]([-a-z0-9.]{0,61}[a-z0-9])?")

# The first line of the text that a cluster stores instead of its file can keep ``Graph.unused``.
# It is a comment, because it is no part of the graph.
_UNUSED: Final = "# Not converted from the original file: "
MAX_UNUSED_LENGTH: Final = 1200

# The words of "podwire impair".
_ALIASES: Final = {"delay": "latency"}


class _Statement(NamedTuple):
    line: int
    keyword: str
    source: int
    destination: int
    options: Sequence[str]


def is_own_format(text: str) -> bool:
    """Return whether a text is meant to be in this format, even if it is empty or has mistakes."""
    lines = (line.partition("#")[0].lower().split() for line in text.split("\n", MAX_LINES))
    keywords = {words[0] for words in lines if words}
    return not keywords or not keywords.isdisjoint(("nodes", *_USAGE))


def parse_topology(text: str, file_name: str) -> Graph:
    """Return the graph that a file describes; raises UsageError with the file and the line."""
    lines = text.removesuffix("\n").split("\n")
    if len(lines) > MAX_LINES:
        raise UsageError(f"{file_name}: more than {MAX_LINES} lines")
    rows: list[tuple[int, list[str]]] = []
    nodes, statements, number = 0, [], 0
    try:
        for number, line in enumerate(lines, 1):
            if words := _words(line):
                if nodes:
                    rows.append((number, words))
                else:
                    nodes = _node_count(words)
        names = [f"node-{node}" for node in range(nodes)]
        for number, words in sorted(rows, key=lambda row: row[1][0] != "name"):
            if words[0] == "name":
                _rename(names, words)
            else:
                statements.append(_statement(number, words, names))
        has_links = any(each.keyword == "link" for each in statements)
        builder = _Builder(names, set() if has_links else full_mesh(range(nodes)))
        # Links come first, so that the order of the lines does not matter.
        for statement in sorted(statements, key=lambda each: each.keyword != "link"):
            number = statement.line
            builder.apply(statement)
    except UsageError as error:
        raise UsageError(f"{file_name}:{number}: {error}") from None
    if not nodes:
        raise UsageError(f"{file_name}: the file is empty; begin it with 'nodes COUNT'")
    try:
        graph = builder.graph()
    except UsageError as error:
        raise UsageError(f"{file_name}: {error}") from None
    return replace(graph, unused=split_unused(text)[0])


def split_unused(text: str) -> tuple[str, str]:
    """Return ``Graph.unused`` of a text in this format, and the text without that comment."""
    if not text.startswith(_UNUSED):
        return "", text
    unused, _, rest = text.removeprefix(_UNUSED).partition("\n")
    return printable(unused)[:MAX_UNUSED_LENGTH], rest


def format_topology(graph: Graph) -> str:
    """Return the text that ``parse_topology`` reads as this graph, without ``all_links``."""
    lines = [f"{_UNUSED}{graph.unused}"] if graph.unused else []
    lines.append(f"nodes {graph.nodes}")
    lines += [f"name {node} {name}" for node, name in enumerate(graph.names)]
    for one, other in sorted(graph.links | graph.one_way):
        cost = graph.cost(one, other)
        lines.append(f"link {one} {other}" + ("" if cost == DEFAULT_COST else f" cost={cost}"))
    lines += [f"cut {other} {one} one-way" for one, other in sorted(graph.one_way)]
    lines += [
        f"impair {one} {other} loss={each.loss} latency={each.delay_s:.9f}s"
        for (one, other), each in sorted(graph.impairments.items())
    ]
    return "\n".join(lines) + "\n"


def parse_impairment(loss: str, latency: str) -> Impairment:
    """Return a link's loss and latency; raises UsageError."""
    percent = parse_setting("loss", loss)
    if not 0 <= percent < 100:
        raise UsageError(
            f"loss must be at least 0 and below 100 percent, got {loss!r}; use 'cut' to drop all "
            "packets"
        )
    return Impairment(loss=percent, delay_s=parse_latency(latency))


def parse_latency(text: str) -> float:
    """Return a link's latency in seconds; raises UsageError."""
    try:
        seconds = float(parse_setting("delay", text))
    except UsageError:
        seconds = -1.0
    if not 0 <= seconds <= MAX_LATENCY_S:
        raise UsageError(
            f"latency must be a time from 0 to {MAX_LATENCY_S:g}s, such as 20ms, got {text!r}"
        )
    return seconds


def _words(line: str) -> list[str]:
    statement = line.partition("#")[0].strip()
    if len(statement) > MAX_STATEMENT_LENGTH:
        raise UsageError(f"the line is longer than {MAX_STATEMENT_LENGTH} characters")
    return statement.split()


def _node_count(words: Sequence[str]) -> int:
    found = re.fullmatch(r"nodes ([0-9]+)", " ".join(words))
    if found is None:
        raise UsageError(f"the file must begin with 'nodes COUNT', got {' '.join(words)!r}")
    check_size(int(found[1]))
    return int(found[1])


def _rename(names: list[str], words: Sequence[str]) -> None:
    if len(words) != 3:
        raise UsageError(f"expected '{_USAGE['name']}'")
    node, name = _node(words[1], names), words[2]
    if not _NAME.fullmatch(name):
        raise UsageError(f"{name!r} is not a host name in lower case, such as new-york")
    if names[node] != f"node-{node}":
        raise UsageError(f"node {node} already has the name {names[node]}")
    names[node] = name


def _statement(line: int, words: Sequence[str], names: Sequence[str]) -> _Statement:
    keyword = words[0]
    if keyword not in _USAGE:
        raise UsageError(f"expected one of {', '.join(_USAGE)}, got {keyword!r}")
    if len(words) < 3:
        raise UsageError(f"expected '{_USAGE[keyword]}'")
    source, destination = _node(words[1], names), _node(words[2], names)
    if source == destination:
        raise UsageError(f"a link needs two different nodes, got {names[source]} twice")
    return _Statement(line, keyword, source, destination, words[3:])


def _node(word: str, names: Sequence[str]) -> int:
    if word in names:
        return names.index(word)
    found = re.fullmatch(r"(?:node-)?([0-9]+)", word)
    if found is None or int(found[1]) >= len(names):
        raise UsageError(f"unknown node {word!r}; use {names[0]} to {names[-1]}, or the number")
    return int(found[1])


def _link_options(options: Sequence[str]) -> dict[str, str]:
    values: dict[str, str] = {}
    for option in options:
        name, equals, value = option.partition("=")
        name = _ALIASES.get(name, name)
        if not equals or name not in ("loss", "latency", "cost"):
            raise UsageError(f"expected loss=PERCENT, latency=TIME or cost=NUMBER, got {option!r}")
        if name in values:
            raise UsageError(f"{name} is given twice")
        values[name] = value
    return values


class _Builder:
    """Applies statements to a set of links, and rejects those that could have no effect."""

    def __init__(self, names: Sequence[str], links: set[Pair]) -> None:
        self._names = names
        self._links = links
        # As source and destination.
        self._cut: set[Pair] = set()
        self._impairments: dict[Pair, Impairment] = {}
        self._impaired: set[Pair] = set()
        self._costs: dict[Pair, int] = {}

    def apply(self, statement: _Statement) -> None:
        link = link_between(statement.source, statement.destination)
        name = f"the link between {self._names[link[0]]} and {self._names[link[1]]}"
        if statement.keyword == "link":
            if link in self._links:
                raise UsageError(f"{name} is listed twice")
            self._links.add(link)
        elif link not in self._links:
            raise UsageError(f"{name} does not exist: no 'link' line lists it")
        if statement.keyword == "cut":
            self._add_cut(statement, name)
        elif statement.options:
            values = _link_options(statement.options)
            if "cost" in values:
                self._add_cost(link, values.pop("cost"), name)
            if values:
                impairment = parse_impairment(values.get("loss", "0"), values.get("latency", "0"))
                self._add_impairment(link, impairment, name)
        elif statement.keyword == "impair":
            raise UsageError("impair needs loss=PERCENT, latency=TIME or cost=NUMBER")
        if (link in self._impaired or link in self._costs) and {link, link[::-1]} <= self._cut:
            raise UsageError(f"{name} is cut, so its loss, latency or cost would have no effect")

    def _add_cut(self, statement: _Statement, name: str) -> None:
        if list(statement.options) not in ([], ["one-way"]):
            raise UsageError(f"expected '{_USAGE['cut']}'")
        directions = {(statement.source, statement.destination)}
        if not statement.options:
            directions.add((statement.destination, statement.source))
        if directions & self._cut:
            raise UsageError(f"{name} is cut twice")
        self._cut |= directions

    def _add_cost(self, link: Pair, text: str, name: str) -> None:
        if not text.isdecimal() or not 1 <= int(text) <= MAX_COST:
            raise UsageError(f"cost must be an integer from 1 to {MAX_COST}, got {text!r}")
        if link in self._costs:
            raise UsageError(f"{name} has two costs; one applies to both directions")
        self._costs[link] = int(text)

    def _add_impairment(self, link: Pair, impairment: Impairment, name: str) -> None:
        if link in self._impaired:
            raise UsageError(f"{name} is impaired twice; give loss and latency on one line")
        self._impaired.add(link)
        if impairment != Impairment():
            self._impairments[link] = impairment
        if len(self._impairments) > MAX_IMPAIRED_LINKS:
            raise UsageError(
                f"more than {MAX_IMPAIRED_LINKS} links have loss or latency; for all links, use "
                "--loss and --latency of compare, or loss= and latency= in --topology of up"
            )

    def graph(self) -> Graph:
        working = {*self._links, *((other, one) for one, other in self._links)} - self._cut
        costs = {link: cost for link, cost in self._costs.items() if cost != DEFAULT_COST}
        graph = replace(
            Graph.of_directions(self._names, working), impairments=self._impairments, costs=costs
        )
        check_size(graph.nodes, graph.link_count)
        if not graph.links:
            raise UsageError("no link works in both directions, so no pair is connected")
        for node, name in enumerate(self._names):
            if graph.numbers[name] != node:
                raise UsageError(f"the nodes {node} and {graph.numbers[name]} are both {name}")
        return graph
