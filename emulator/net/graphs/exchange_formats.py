"""Parses GML and GraphML, the formats of the Internet Topology Zoo, with networkx.

Only nodes, their labels and edges count, and coordinates on request.  Parallel edges are one link,
and loops are omitted.  The attributes of edges have no effect; see ``unused_measurements.py``.

A node without a label takes its attribute ``name``, or else GraphML's ``id``.  Without any usable
name, it is ``node-N``, by its position from 0.

Editors such as yEd save every edge as directed.  A line with no arrowhead, or with two, is a
two-way link.  So is every edge if most are arrows and the others do not connect all nodes, unless
the file has an edge with its reverse, which shows that its directions are intended.
Groups only frame their nodes, so a group without edges is no node.
"""

from __future__ import annotations

import re
import warnings
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.edge_list import parse_edge_list
from podwire.emulator.net.graphs.edge_rows import is_csv
from podwire.emulator.net.graphs.file_format import (
    MAX_IMPAIRED_LINKS,
    is_own_format,
    parse_topology,
)
from podwire.emulator.net.graphs.geography import latencies_s
from podwire.emulator.net.graphs.graph import DEFAULT_COST, Graph, check_size
from podwire.emulator.net.graphs.node_names import node_names
from podwire.emulator.net.graphs.unused_measurements import describe_unused

if TYPE_CHECKING:
    from collections.abc import Iterator
    from xml.etree.ElementTree import Element

# More than ten times the Topology Zoo's largest file; parsing it takes a few seconds.
MAX_CHARACTERS: Final = 4_000_000
# The parsers' errors quote the rest of a line, which can be the whole file.
_MAX_ERROR_LENGTH: Final = 200
# The key of a reverse edge that is not in the file, but follows from the arrowheads.
_IMPLIED: Final = object()
# Gephi gives every edge one of these attributes, by default with the value of the default cost.
_WEIGHTS: Final = ("weight", "value")
# Comments and strings match too, so that their text is skipped.
_GML_START: Final = re.compile(r'#.*|"[^"]*"|(?P<start>\bgraph\s*\[)')


def parse_graph(text: str, file_name: str, *, by_distance: bool = False) -> Graph:
    """Parse GML, GraphML, an edge list or Podwire's own format; raises UsageError.

    With ``by_distance``, links have the latencies that follow from their nodes' coordinates.
    """
    if text.lstrip().startswith("<"):
        kind, parse = "GraphML", _parse_graphml
    elif (start := _gml_start(text)) and not is_csv(text[:start]):
        kind, parse = "GML", _parse_gml
    elif by_distance:
        raise UsageError(f"{file_name}: latencies by distance need GML or GraphML with coordinates")
    elif is_own_format(text) and not is_csv(text):
        return parse_topology(text, file_name)
    elif file_name.lower().endswith(".tgf"):
        # Its nodes, such as "1 Oslo", look like the edges of an edge list.
        raise UsageError(f"{file_name}: TGF is not supported; save the graph as GraphML or GML")
    else:
        return parse_edge_list(text, file_name)
    if len(text) > MAX_CHARACTERS:
        raise UsageError(f"{file_name}: a {kind} file has at most {MAX_CHARACTERS:,} characters")
    from networkx import NetworkXException

    # networkx does not check the types of a file's values before it uses them.
    malformed = (SyntaxError, ValueError, TypeError, LookupError, AttributeError, RecursionError)
    try:
        parsed = parse(text)
        graph = replace(_converted(parsed), unused=describe_unused(_edge_attributes(parsed)))
        return _with_latencies(graph, parsed) if by_distance else graph
    except UsageError as error:
        raise UsageError(f"{file_name}: {error}") from None
    except (NetworkXException, *malformed) as error:
        reason = printable(str(error)[:_MAX_ERROR_LENGTH])
        raise UsageError(f"{file_name}: invalid {kind}: {reason}") from None


def _gml_start(text: str) -> int:
    """Return the position after ``graph [``; 0 if there is none."""
    return next((found.end() for found in _GML_START.finditer(text) if found["start"]), 0)


def _parse_gml(text: str) -> Any:
    from networkx import parse_gml

    # The Topology Zoo does not declare its parallel edges, and its labels are not unique.
    start = _gml_start(text)
    graph = parse_gml(f"{text[:start]} multigraph 1 {text[start:]}".split("\n"), label=None)
    groups = [node for node, is_group in graph.nodes(data="isGroup") if is_group]
    graph.remove_nodes_from([node for node in groups if not graph.degree(node)])
    if re.search(r'^Creator\s+"yFiles"', text[:start], re.MULTILINE):
        for one, other, look in [*graph.edges(data="graphics", default={})]:
            if "arrow" not in look and ("sourceArrow" in look) == ("targetArrow" in look):
                graph.add_edge(other, one, _IMPLIED)
    return graph


def _parse_graphml(text: str) -> Any:
    from xml.etree.ElementTree import fromstring, tostring

    from networkx import parse_graphml

    # Without declared entities, XML can neither expand nor refer to other files.
    if "<!ENTITY" in text:
        raise UsageError("XML entities are not supported; remove the <!DOCTYPE> declaration")
    root = fromstring(text.lstrip())
    if len(graphs := root.findall("{*}graph")) != 1:
        raise UsageError(f"expected GraphML with one <graph>, found {len(graphs)}")
    _ungroup(graphs[0])
    _check_graphml(root)
    # The warnings are about ports and the types of attributes, which do not change the graph.
    with warnings.catch_warnings(action="ignore"):
        graph = parse_graphml(tostring(root, "unicode"), force_multigraph=True)
    for node, attributes in graph.nodes(data=True):
        attributes.setdefault("name", node)
    for edge in graphs[0].iterfind("{*}edge"):
        heads = edge.find(".//{*}Arrows")
        if heads is not None and (heads.get("source") == "none") == (heads.get("target") == "none"):
            graph.add_edge(edge.get("target"), edge.get("source"), _IMPLIED)
    return graph


def _ungroup(graph: Element) -> None:
    """Move the nodes and edges of nested graphs to the top, where networkx reads them all."""
    nodes, edges = graph.findall(".//{*}node"), graph.findall(".//{*}edge")
    ends = {edge.get(end) for edge in edges for end in ("source", "target")}
    graph[:] = edges
    for node in nodes:
        node.attrib.pop("yfiles.foldertype", None)
        if (nested := node.find("{*}graph")) is not None:
            node.remove(nested)
        if nested is None or node.get("id") in ends:
            graph.append(node)


def _check_graphml(root: Element) -> None:
    """Reject the mistakes after which networkx would return another graph than the file's."""
    declared = Counter(node.get("id") for node in root.iterfind("{*}graph/{*}node"))
    for name, count in declared.items():
        if count > 1:
            raise UsageError(f"{count} nodes have the id {name!r}")
    for edge in root.iterfind("{*}graph/{*}edge"):
        for end in ("source", "target"):
            if edge.get(end) not in declared:
                raise UsageError(f"an edge has the {end} {edge.get(end)!r}, which is no node's id")


def _converted(parsed: Any) -> Graph:
    numbers = {node: number for number, node in enumerate(parsed)}
    directions = {(numbers[one], numbers[other]) for one, other in parsed.edges() if one != other}
    check_size(len(numbers))
    labels = [str(each.get("label", each.get("name", ""))) for _, each in parsed.nodes(data=True)]
    names = node_names(labels)
    graph = Graph.of_directions(names, directions)
    is_drawing = len(graph.one_way) > len(graph.links) and graph.unreachable_from(names[0])
    if (is_drawing and not _has_reverse_edge(parsed)) or not parsed.is_directed():
        graph = Graph.of_directions(names, directions | {(other, one) for one, other in directions})
    check_size(graph.nodes, graph.link_count)
    if not graph.links:
        raise UsageError("no edge connects two different nodes")
    return graph


def _edge_attributes(parsed: Any) -> Iterator[tuple[str, object]]:
    """Yield the names and values of all edges' attributes, and GraphML's defaults for them."""
    defaults = parsed.graph.get("edge_default")
    of_edges = [attributes for _, _, attributes in parsed.edges(data=True)]
    for attributes in [*of_edges, defaults] if isinstance(defaults, dict) else of_edges:
        for name, value in attributes.items():
            if name.lower() not in _WEIGHTS or value != DEFAULT_COST:
                yield name, value


def _has_reverse_edge(parsed: Any) -> bool:
    edges = {(one, other) for one, other, key in parsed.edges(keys=True) if key is not _IMPLIED}
    return any(one != other and (other, one) in edges for one, other in edges)


def _with_latencies(graph: Graph, parsed: Any) -> Graph:
    found = latencies_s(graph, [attributes for _, attributes in parsed.nodes(data=True)])
    impairments = {link: Impairment(delay_s=seconds) for link, seconds in found.items() if seconds}
    if len(impairments) > MAX_IMPAIRED_LINKS:
        raise UsageError(
            f"at most {MAX_IMPAIRED_LINKS} links can have their own latency, got "
            f"{len(impairments)}; give one time for all links instead"
        )
    return replace(graph, impairments=impairments)
