"""Edge lists that ``csv.writer`` has written keep all their links and costs."""

from __future__ import annotations

import csv
import io
from typing import Literal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.exchange_formats import parse_graph

RING = parse_graph("a b 50\nb c 7\nc a 2", "lab")
EDGES = [("a", "b", 50), ("b", "c", 7), ("c", "a", 2)]
PIECES = [" # ", "#", "%", "{", '"', "'", ",", ";", "|", "\t", "\n", " ", "link ", "port", "3"]
NOTES = st.lists(st.sampled_from(PIECES), max_size=6).map("".join)


@given(
    notes=st.lists(NOTES, min_size=3, max_size=3),
    columns=st.permutations(["source", "target", "note", "cost"]),
    delimiter=st.sampled_from(",;\t|"),
    quoting=st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
)
def test_no_note_changes_the_graph(
    notes: list[str], columns: list[str], delimiter: str, quoting: Literal[0, 1]
) -> None:
    file = io.StringIO()
    writer = csv.DictWriter(
        file, ["#", *columns], delimiter=delimiter, quoting=quoting, lineterminator="\n"
    )
    writer.writeheader()
    for number, ((source, target, cost), note) in enumerate(zip(EDGES, notes, strict=True)):
        cells = {"source": source, "target": target, "note": note, "cost": cost}
        writer.writerow({"#": f"#{number}", **cells})
    graph = parse_graph(file.getvalue(), "lab")
    assert (graph.names, graph.links, graph.costs) == (RING.names, RING.links, RING.costs)


@pytest.mark.parametrize(
    "text",
    [
        "# Links, from, to\na,b,50 # slow, leased\nb,c,7\n#c,d,1\nc,a,2",
        "Link list\nsep=;\nsource;target;cost\na;b;50\n# the backbone\nb;c;7\nc;a;2",
        "note,source,target,cost\n# first,a,b,50\nsee graph [2],b,c,7\n,c,a,2",
        "source target cost\na b 50 # slow\nb\tc 7\nc a 2",
        "source,target\na,b,{'weight': 50}\nb,c,{'weight': 7}\nc,a,{'weight': 2}",
    ],
)
def test_titles_comments_and_attributes_are_no_edges(text: str) -> None:
    assert parse_graph(text, "lab") == RING


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('source,target,note\na,b,"x\ny"\nb,c,"open\nc,a,', "lab:4: not valid CSV"),
        ("source,target\na,b\n#b,c\nc,a", "lab:3: this row seems to have a comment"),
        ("source,target\na,b # slow\nb,c", "lab:2: this row seems to have a comment"),
        ("a,port # 3,50\na,b,7", "lab:1: .* a comment has cut a cell"),
    ],
)
def test_a_row_that_could_be_misread_is_rejected(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        parse_graph(text, "lab")
