"""Reads the cluster file's ``topology``: the graph of the links between nodes.

Validating a cluster never reads a file.  ``with_file_read`` first replaces ``file`` with ``text``,
which is stored with the cluster's options, so a cluster resumes without its topology file.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.spec.node_spec import node_entries
from podwire.emulator.base.errors import UsageError
from podwire.emulator.spec.fields import Fields, type_name

if TYPE_CHECKING:
    from podwire.emulator.net.graphs.graph import Graph

# The fields of which exactly one gives the graph.
_SOURCES: Final = ("shape", "file", "text")
# As a latency: each link has its own, from the coordinates in the file.
BY_DISTANCE: Final = "distance"


def as_fields(value: object) -> dict[str, Any]:
    """Return a value of ``topology`` as a mapping, without null sources; raises UsageError."""
    if isinstance(value, str) and "=" in value:
        raise UsageError(
            f"topology: only the command line takes fields in a string, got {value!r}; use a "
            'mapping, such as {"shape": "ring", "latency": "20ms"}'
        )
    if value is None or isinstance(value, str):
        value = {"shape": value}
    if not isinstance(value, Mapping):
        raise UsageError(
            f"topology: expected a shape such as ring, or a mapping, found {type_name(value)}"
        )
    return {name: each for name, each in value.items() if each is not None or name not in _SOURCES}


def with_file(option: object, path: str | os.PathLike[str] | None) -> dict[str, Any] | None:
    """Combine the options for the topology and for its file; raises UsageError."""
    fields = as_fields(option)
    if path is not None:
        if not fields.keys().isdisjoint(_SOURCES):
            raise UsageError("topology: give either a shape or a topology file, not both")
        fields["file"] = path
    if isinstance(fields.get("file"), os.PathLike):
        fields["file"] = os.fspath(fields["file"])
    return fields or None


def with_file_read(in_file: object, option: object, folder: str) -> dict[str, Any] | None:
    """Return the cluster file's value with an option's fields, and with ``text`` for ``file``.

    A path in the cluster file is relative to ``folder``.  Raises UsageError.
    """
    fields = _overridden(in_file, option)
    if "file" in fields:
        from podwire.emulator.net.graphs.file_format import format_topology

        path = Fields(fields, "topology").text("file", "")
        if "file" not in as_fields(option):
            path = os.path.join(folder, path)
        if by_distance := fields.get("latency") == BY_DISTANCE:
            fields["latency"] = "0s"  # the text has the latencies
        fields["text"] = format_topology(read_graph_file(path, by_distance=by_distance))
        del fields["file"]
    return fields or None


def read_graph_file(path: str, *, by_distance: bool = False) -> Graph:
    """Read a topology file in any of its formats; raises UsageError."""
    from podwire.emulator.base.files.textfile import read_text_file
    from podwire.emulator.base.text.printable import printable
    from podwire.emulator.net.graphs.exchange_formats import parse_graph

    return parse_graph(read_text_file(path), printable(path), by_distance=by_distance)


def _overridden(in_file: object, option: object) -> dict[str, Any]:
    fields, given = as_fields(in_file), as_fields(option)
    if not given.keys().isdisjoint(_SOURCES):
        fields = {name: each for name, each in fields.items() if name not in (*_SOURCES, "seed")}
    fields |= given
    if len(sources := [name for name in _SOURCES if name in fields]) > 1:
        raise UsageError(f"topology: {' and '.join(sources)} exclude each other; remove one")
    return fields


def read_topology(
    top: Fields, option: object, nodes: object, *, are_nodes_given: bool
) -> tuple[Graph | None, object]:
    """Return the graph, if any, and the value of ``nodes`` with the graph's size and names."""
    value = _overridden(top.get("topology", None), option)
    top.declare("topology", type=("string", "object"))
    if not value:
        return None, nodes
    graph = _read_graph(Fields(value, "topology"), len(node_entries(nodes)))
    entries = node_entries(nodes if are_nodes_given else graph.nodes)
    if len(entries) != graph.nodes:
        raise UsageError(
            f"nodes: the topology has {graph.nodes} nodes, not {len(entries)}; omit nodes"
        )
    named = [_named(entry, at, graph.name_of(at)) for at, entry in enumerate(entries)]
    names = tuple(entry["name"] for entry in named)
    for at, name in enumerate(names):
        if graph.names and name not in graph.names:
            raise UsageError(f"nodes[{at}].name: the topology has no node {name!r}")
    return replace(graph, names=graph.names or names), named


def _named(entry: Any, position: int, default: str) -> dict[str, Any]:
    if isinstance(entry, str):
        return {"name": entry}
    name = Fields(entry, f"nodes[{position}]").text("name", default)
    return {**(entry or {}), "name": name}


def _read_graph(fields: Fields, count: int) -> Graph:
    """Read the mapping; ``count`` is the number of nodes of a shape."""
    from podwire.emulator.base.rng import seeded_rng
    from podwire.emulator.net.graphs.file_format import parse_impairment, parse_topology
    from podwire.emulator.net.graphs.shapes import RANDOM, build

    shape, path, text = (fields.text(name, "") for name in _SOURCES)
    seed = fields.number("seed", 1)
    loss, latency = fields.get("loss", 0), fields.get("latency", "0s")
    fields.declare("loss", type=("number", "string"), minimum=0, exclusiveMaximum=100)
    fields.declare("latency", type=("string", "integer"), minimum=0, maximum=0)
    fields.refuse_unknown()
    if path:
        raise UsageError("topology.file: no file can be read here; use topology.text")
    if not (shape or text):
        raise UsageError("topology: expected a shape such as ring, a file or a text")
    if latency == BY_DISTANCE:
        raise UsageError(f"topology.latency: {BY_DISTANCE} needs a GML or GraphML file")
    if "seed" in fields and not shape.startswith(RANDOM):
        raise UsageError(f"topology.seed: only the shape {RANDOM}:DENSITY has a seed; remove it")
    written = parse_topology(text, "topology.text") if text else None
    try:
        graph = written or build(shape, count, seeded_rng(seed, "topology"))
        return replace(graph, all_links=parse_impairment(str(loss), str(latency)))
    except UsageError as error:
        raise UsageError(f"topology: {error}") from None


def check_in_graph(graph: Graph | None, name: str) -> None:
    """Raise UsageError if a joining node has no place in the cluster's graph."""
    if graph is not None and name not in graph.numbers:
        raise UsageError(
            f"the topology has no node {name!r}, only the {graph.nodes} from {graph.names[0]} to "
            f"{graph.names[-1]}; for more nodes, start the cluster with a larger topology"
        )
