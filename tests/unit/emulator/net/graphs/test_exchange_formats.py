"""GML and GraphML, with the peculiarities of the Internet Topology Zoo."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.exchange_formats import MAX_CHARACTERS, parse_graph
from podwire.emulator.net.graphs.file_format import format_topology
from podwire.emulator.net.graphs.graph import Graph
from podwire.emulator.net.graphs.node_names import node_names

LABELS = {7: "São Paulo", 3: "Lima", 4: "Lima", 9: "None"}
# With a parallel edge and a loop; the last node has no link.
EDGES = [(7, 3), (3, 7), (3, 4), (4, 4)]
GML = "\n".join(
    [
        '# graph [ in a comment\nCreator "graph ["\ngraph\n[',
        *(f'node [ id {node} label "{label}" Internal 1 ]' for node, label in LABELS.items()),
        *(f"edge [ source {one} target {other} ]" for one, other in EDGES),
        "]",
    ]
)
GRAPHML = "".join(
    [
        '\n<?xml version="1.0" encoding="utf-16"?>',
        '<graphml xmlns="http://graphml.graphdrawing.org/xmlns">',
        '<key id="d" for="node" attr.name="label"/><graph edgedefault="undirected">',
        *(f'<node id="{node}"><data key="d">{text}</data></node>' for node, text in LABELS.items()),
        *(f'<edge source="{one}" target="{other}"/>' for one, other in EDGES),
        "</graph></graphml>",
    ]
)
ENTITY = '<!DOCTYPE graphml [<!ENTITY city "Lima">]><graphml'


@pytest.mark.parametrize("text", [GML, GRAPHML], ids=["gml", "graphml"])
def test_both_formats_give_the_same_graph(text: str) -> None:
    names = ("sao-paulo", "lima-1", "lima-2", "node-3")
    assert parse_graph(text, "lab") == Graph(4, frozenset({(0, 1), (1, 2)}), names=names)


def test_a_directed_edge_is_a_one_way_link() -> None:
    graph = parse_graph(GRAPHML.replace("undirected", "directed"), "lab")
    assert (graph.links, graph.one_way) == ({(0, 1)}, {(1, 2)})


def test_a_file_with_a_reverse_edge_keeps_all_its_directions() -> None:
    nodes = "".join(f"node [ id {node} ] " for node in range(4))
    pairs = ((0, 1), (1, 0), (1, 2), (2, 3))
    edges = "".join(f"edge [ source {one} target {other} ] " for one, other in pairs)
    graph = parse_graph(f"graph [ directed 1 {nodes}{edges}]", "lab")
    assert (graph.links, graph.one_way) == ({(0, 1)}, {(1, 2), (2, 3)})


def drawing(*arrowheads: str) -> str:
    """Return the line a, b, c, d as yEd saves it, with b and c in a group."""
    edges = [
        f'<edge source="{one}" target="{other}"><data key="look"><y:PolyLineEdge>'
        f'<y:Arrows source="none" target="{head}"/></y:PolyLineEdge></data></edge>'
        for one, other, head in zip("abc", "bcd", arrowheads, strict=True)
    ]
    return (
        '<graphml xmlns="http://graphml.graphdrawing.org/xmlns" '
        'xmlns:y="http://www.yworks.com/xml/graphml">'
        '<key for="edge" id="look" yfiles.type="edgegraphics"/><graph edgedefault="directed">'
        '<node id="a"/><node id="site" yfiles.foldertype="group"><graph><node id="b"/>'
        f'<node id="c"/>{edges[1]}</graph></node><node id="d"/>{edges[0]}{edges[2]}'
        "</graph></graphml>"
    )


LINES = {
    "lines": drawing("none", "none", "none"),
    "arrows": drawing("standard", "none", "standard"),
    "typed": "# A line\na  b\n\nb\tc # slow\nc d\nd c\n",
    "dashes": "a - b\nb -- c 1\nc <-> d",
    "networkx": "a b {}\nb c {'color': 'red', 'weight': 1.0}\nc d {}",
    "spreadsheet": 'My lab;;\nId;Target;Source\n1;"b";a\n;;\n2;c;b\n3;d;c',
}


@pytest.mark.parametrize("form", LINES)
def test_drawings_and_edge_lists_have_two_way_links(form: str) -> None:
    expected = Graph(4, frozenset({(0, 1), (1, 2), (2, 3)}), names=("a", "b", "c", "d"))
    assert parse_graph(LINES[form], "lab") == expected


def test_an_arrow_among_lines_is_a_one_way_link() -> None:
    assert parse_graph(drawing("none", "none", "standard"), "lab").one_way == {(2, 3)}


def test_an_edge_list_keeps_node_numbers_and_weights() -> None:
    expected = parse_graph("nodes 3\nlink 0 2 cost=5\nlink 1 2 cost=7", "lab")
    assert parse_graph("2 0 5\n2 1 {'weight': 7}", "lab") == expected


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("a b\nb c d e", "lab:2: expected an edge"),
        ("1 -> 2\n2 -> 3", "lab:1: the links of an edge list are two-way; remove '->'"),
        ("a b 0.5", "lab:1: after the two nodes, expected a cost"),
        ("from,to,latency\na,b,5ms", "lab:2: an edge list cannot set loss or latency"),
        ("left,right\na,b\nb,c", "lab: 'left right' is connected to nothing else"),
        ("a b\nB c\nc a", "may be the same node"),
        ("a b 2\nb a 3", "has two costs"),
        ("node 3\nlink 0 1", "lab:1: the file must begin with 'nodes COUNT'"),
    ],
)
def test_an_ambiguous_edge_list_is_rejected(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        parse_graph(text, "lab")


def test_the_nodes_of_a_tgf_file_are_not_read_as_edges() -> None:
    with pytest.raises(UsageError, match="TGF is not supported; save the graph as GraphML"):
        parse_graph("1 a\n2 b\n3 c\n#\n1 2\n2 3\n", "lab.tgf")


def test_a_graph_survives_being_stored_and_sent() -> None:
    text = "nodes 3\nname 0 node-1\nname 1 b\ncut 0 2 one-way\nimpair 2 0 loss=0.5 latency=1.5ms"
    graph = parse_graph(f"{text} cost=7", "lab")
    assert (graph.cost(2, 0), graph.cost(0, 1)) == (7, 1)
    assert parse_graph(format_topology(graph), "lab") == graph
    assert Graph.from_json(graph.to_json()) == graph


def test_names_are_unique_and_mean_nothing_else() -> None:
    labels = ["A", "a", "a-1", "etcd", "Client", "client", "12", "東京", "Łódź", "x" * 99]
    expected = "a-2 a-3 a-1 etcd-1 client-node-1 client-node-2 node-12 node-7 lodz " + "x" * 30
    assert " ".join(node_names(labels)) == expected


INVALID = {
    "invalid GML: expected ']'": GML[:-1],
    "invalid GML: edge #2 has undefined target 5": GML.replace("target 4", "target 5"),
    "invalid GML": "graph [ node 1 ]",
    "a topology has 3 to 1000 nodes, got 0": "graph [ ]",
    "a GML file has at most": GML + " " * MAX_CHARACTERS,
    "invalid GraphML: unclosed token": GRAPHML[:-1],
    "an edge has the target '5'": GRAPHML.replace('target="4"', 'target="5"'),
    "2 nodes have the id '7'": GRAPHML.replace('id="9"', 'id="7"'),
    "expected GraphML with one <graph>": "<html/>",
    "XML entities are not supported": GRAPHML.replace("<graphml", ENTITY),
}


@pytest.mark.parametrize("error", INVALID)
def test_errors_name_the_file(error: str) -> None:
    with pytest.raises(UsageError, match=f"^lab: {error}"):
        parse_graph(INVALID[error], "lab")
