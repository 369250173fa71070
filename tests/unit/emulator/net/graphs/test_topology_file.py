"""The file of ``--topology-file``."""

from __future__ import annotations

import itertools

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.file_format import (
    MAX_IMPAIRED_LINKS,
    MAX_LINES,
    parse_topology,
)


def test_only_the_listed_links_exist() -> None:
    text = (
        "# A lab.\nnodes 4\n\nimpair 1 0 latency=5ms\nlink 0 1\nlink node-2 1 loss=20%  # radio\n"
    )
    graph = parse_topology(text, "lab")
    assert (graph.nodes, graph.links) == (4, {(0, 1), (1, 2)})
    assert graph.impairments == {(0, 1): Impairment(delay_s=0.005), (1, 2): Impairment(loss=20)}


def test_without_links_the_cuts_apply_to_a_full_mesh() -> None:
    graph = parse_topology("nodes 4\ncut 0 1\ncut 3 2 one-way\n", "lab")
    assert graph.links == {(0, 2), (0, 3), (1, 2), (1, 3)}
    assert graph.one_way == {(2, 3)}


def test_delay_is_another_word_for_latency() -> None:
    graph = parse_topology("nodes 3\nimpair 0 1 delay=5ms", "lab")
    assert graph.impairments == {(0, 1): Impairment(delay_s=0.005)}


def test_two_one_way_cuts_are_a_cut() -> None:
    both = parse_topology("nodes 3\ncut 0 1 one-way\ncut 1 0 one-way", "lab")
    assert both == parse_topology("nodes 3\ncut 0 1", "lab")


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("# nothing", "lab: the file is empty"),
        ("link 0 1", "lab:1: the file must begin with 'nodes COUNT'"),
        ("nodes 1001", "lab:1: a topology has 3 to 1000 nodes"),
        ("nodes 101", "lab: a topology has at most 5000 links, got 5050"),
        ("nodes 3;name 0 New York", "lab:2: expected 'name NUMBER NAME'"),
        ("nodes 3;name 0 12", "lab:2: '12' is not a host name"),
        ("nodes 3;name 0 a;name 0 b", "lab:3: node 0 already has the name a"),
        ("nodes 3;name 0 a;name 2 a", "lab: the nodes 0 and 2 are both a"),
        ("nodes 3;;nodes 4", "lab:3: expected one of link, cut, impair, name, got 'nodes'"),
        ("nodes 3;link 0", "lab:2: expected 'link NODE NODE"),
        ("nodes 3;link 0 3", "lab:2: unknown node '3'"),
        ("nodes 3;link 0 \x1b", r"lab:2: unknown node '\x1b'"),
        ("nodes 3;cut 1 node-1", "lab:2: a link needs two different nodes"),
        ("nodes 3;link 0 1;link 1 0", "lab:3: the link between node-0 and node-1 is listed twice"),
        ("nodes 3;cut 1 2;link 0 1", "lab:2: the link between node-1 and node-2 does not exist"),
        ("nodes 3;cut 0 1;cut 1 0 one-way", "lab:3: the link between node-0 and node-1 is cut tw"),
        ("nodes 3;cut 0 1 loss=5", "lab:2: expected 'cut NODE NODE [one-way]'"),
        ("nodes 3;impair 0 1 loss=5;cut 0 1", "lab:3: the link between node-0 and node-1 is cut,"),
        ("nodes 3;link 0 1 loss=5;impair 0 1 latency=1ms", "lab:3: the link between node-0 and"),
        ("nodes 3;impair 0 1", "lab:2: impair needs loss"),
        ("nodes 3;impair 0 1 jitter=1ms", "lab:2: expected loss=PERCENT, latency=TIME or cost"),
        ("nodes 3;link 0 1 cost=0", "lab:2: cost must be an integer from 1 to 65535"),
        ("nodes 3;link 0 1 cost=1.5", "lab:2: cost must be an integer from 1 to 65535"),
        ("nodes 3;link 0 1 cost=2;impair 1 0 cost=3", "lab:3: the link between node-0 and"),
        ("nodes 3;impair 0 1 cost=2;cut 0 1", "lab:3: the link between node-0 and node-1 is cut,"),
        ("nodes 3;impair 0 1 loss=1 loss=2", "lab:2: loss is given twice"),
        ("nodes 3;impair 0 1 latency=1ms delay=2ms", "lab:2: latency is given twice"),
        ("nodes 3;impair 0 1 loss=100", "lab:2: loss must be at least 0 and below 100"),
        ("nodes 3;impair 0 1 loss=nan", "lab:2: loss must be at least 0 and below 100"),
        ("nodes 3;impair 0 1 latency=5", "lab:2: latency must be a time from 0 to 2s"),
        ("nodes 3;impair 0 1 latency=-5ms", "lab:2: latency must be a time from 0 to 2s"),
        ("nodes 3;link 0 1;cut 0 1 one-way", "lab: no link works in both directions"),
        pytest.param("nodes " + "9" * 5000, "lab:1: the line is longer than", id="long line"),
        pytest.param("nodes 3" + ";#" * MAX_LINES, "lab: more than 20000 lines", id="long file"),
    ],
)
def test_errors_name_the_file_and_the_line(lines: str, error: str) -> None:
    with pytest.raises(UsageError) as raised:
        parse_topology(lines.replace(";", "\n"), "lab")
    assert str(raised.value).startswith(error)


def test_the_number_of_impaired_links_is_limited() -> None:
    lines = [f"impair {a} {b} loss=1" for a, b in itertools.combinations(range(40), 2)]
    with pytest.raises(UsageError, match=f"lab:{MAX_IMPAIRED_LINKS + 2}: more than"):
        parse_topology("\n".join(["nodes 40", *lines]), "lab")
