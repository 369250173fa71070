"""A link's measurement in a graph's file changes the graph, is rejected, or is named."""

from __future__ import annotations

import json

import networkx as nx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.exchange_formats import parse_graph
from podwire.emulator.net.graphs.file_format import MAX_UNUSED_LENGTH, format_topology
from tests.support.guide_sections import listing, section

EDGES = (("a", "b"), ("b", "c"))


def table(attributes: dict, separator: str = ",") -> str:
    """Return a table in which only the last edge has values."""
    rows = [("Source", "Target", *attributes), EDGES[0], (*EDGES[1], *attributes.values())]
    return "\n".join(separator.join(f'"{cell}"' for cell in row) for row in rows)


def as_networkx(attributes: dict) -> nx.Graph:
    return nx.Graph([EDGES[0], (*EDGES[1], attributes)])


WRITERS = {
    "csv": table,
    "tsv": lambda attributes: table(attributes, "\t"),
    "semicolons": lambda attributes: table(attributes, ";"),
    "blanks": lambda attributes: table(attributes, " "),
    "dict": lambda attributes: "\n".join(nx.generate_edgelist(as_networkx(attributes))),
    "json": lambda attributes: f"a b\nb c {json.dumps(attributes, ensure_ascii=False)}",
    "gml": lambda attributes: "\n".join(nx.generate_gml(as_networkx(attributes))),
    "graphml": lambda attributes: "\n".join(nx.generate_graphml(as_networkx(attributes))),
}
KNOWN = ["cost", "weight", "Weight", "latency", "Delay", "loss", "metric", "LinkSpeedRaw", "value"]
NAMES = st.sampled_from([*KNOWN, "latency_ms", "Delay (ms)", "loss %", "Länge", "hop index"])
NAMES |= st.from_regex(r"q[a-zA-Z0-9_]{0,8}q", fullmatch=True)
VALUES = st.integers(2, 10**12) | st.floats(1.5, 1e20)
VALUES |= st.sampled_from(["10ms", "0,5", "<2.5 Gbit/s", "5 %", "10-20 µs", "1,000", "-3", "1m30s"])


def unused(text: str) -> str:
    return parse_graph(text, "lab").unused


@pytest.mark.parametrize("form", WRITERS)
@given(attributes=st.dictionaries(NAMES, VALUES, min_size=1, max_size=3))
def test_a_measurement_is_used_rejected_or_named(form: str, attributes: dict) -> None:
    if form == "gml":
        attributes = {
            name: value
            for name, value in attributes.items()
            if name.isascii() and name.isidentifier()
        }
    try:
        graph = parse_graph(WRITERS[form](attributes), "lab")
    except UsageError:
        assert {name.lower() for name in attributes} & {
            "cost",
            "weight",
            "latency",
            "delay",
            "loss",
        }
        return
    for name, value in attributes.items():
        is_cost = name.lower() in ("cost", "weight") and [*graph.costs.values()] == [value]
        assert is_cost or f"'{name}'" in graph.unused
    assert parse_graph(format_topology(graph), "stored").unused == graph.unused


@pytest.mark.parametrize("form", WRITERS)
def test_identifiers_drawings_and_text_cause_no_warning(form: str) -> None:
    identifiers = {"id": 7, "LinkID": 7, "edge_key": 7, "SUID": 7}
    drawing = {"r": 255, "thickness": 2.5, "color": "000000", "weight": 1.0}
    text = {"label": "OC-192", "since": "2020-01-31", "peer": "10.0.0.1"}
    assert unused(WRITERS[form](identifiers | drawing | text)) == ""


def gml(attributes: str) -> str:
    nodes = "node [ id 0 ] node [ id 1 ] node [ id 2 ]"
    return f"graph [ {nodes} edge [ source 0 target 1 ] edge [ source 1 target 2 {attributes} ] ]"


DEFAULT = '<key id="d" for="edge" attr.name="km" attr.type="int"><default>5</default></key><graph '


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("from,to,cost,weight\na,b,2,3\nb,c,,4", "'weight' has"),
        ("from,to,cost,cost\na,b,2,3\nb,c,2,3", "'cost' has"),
        (",from,to,\n0,a,b,5\n1,b,c,5", "'column 4' has"),
        ("a b 2 {'weight': 3}\nb c", "'weight' has"),
        (
            "a b {'q': np.float64(0.5), 'm': {'rtt': [1, 2]}}\nb c {bw: 5}",
            "'q', 'rtt' and 'bw' have",
        ),
        (gml("graphics [ width 2 ] LabelGraphics [ fontSize 9 ] m [ rtt 1 rtt 2 ]"), "'m.rtt' has"),
        ("a b {'up': True, 'q': 1}\nb c", "'q' has"),
        (table({"q": "1\N{FULLWIDTH FULL STOP}5"}), "'q' has"),
        (gml('label "10 ms"'), "'label' has"),
        (WRITERS["graphml"]({}).replace("<graph ", DEFAULT), "'km' has"),
    ],
)
def test_hidden_measurements_are_named(text: str, names: str) -> None:
    assert unused(text).startswith(f"the links' {names} no effect; ")


@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("Delay (ms)", 5, "latency=20ms"),
        ("q", "10ms", "latency=20ms"),
        ("loss_rate", 0.1, "loss=5%"),
        ("LinkSpeedRaw", 1e9, "impair --rate"),
        ("q", "10 Mbit/s", "impair --rate"),
        ("dist", 80, "'distance'"),
        ("metric", 10, "column named 'cost'"),
    ],
)
def test_the_warning_names_what_has_an_effect(name: str, value: object, advice: str) -> None:
    _, given_advice = unused(table({name: value})).split("; ")
    assert advice in given_advice


def test_the_warning_is_one_short_line_of_text() -> None:
    kinds = ("loss", "delay", "speed", "length", "metric")
    lines = [f"a b {{'{n}\x1b\u202e {kinds[n % 5]} {'w' * 900}': 5}}" for n in range(200)]
    graph = parse_graph("\n".join([*lines, "b c"]), "lab")
    assert "'0\\x1b\\u202e loss" in graph.unused
    assert "and 188 more have no effect" in graph.unused
    assert graph.unused.isprintable()
    assert len(graph.unused) <= MAX_UNUSED_LENGTH


def test_the_manuals_example_has_its_warning() -> None:
    place = ("topologies", "Unused measurements")
    beginning = parse_graph(listing("csv", *place), "links.csv").unused.partition(";")[0]
    assert f"begins with `{beginning}`" in section(*place)
