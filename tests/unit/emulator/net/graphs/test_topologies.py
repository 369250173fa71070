"""The graphs of ``podwire compare --topology``: shapes, paths and faults."""

from __future__ import annotations

import itertools
import math
import random

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment, impairments, machine
from podwire.emulator.net.graphs.graph import Graph
from podwire.emulator.net.graphs.shapes import SHAPES, build


def graph_of(name: str, nodes: int, seed: int = 0) -> Graph:
    return build(name, nodes, random.Random(seed))


@pytest.mark.parametrize(
    ("name", "links"),
    [
        ("line", "01 12 23 34"),
        ("ring", "01 04 12 23 34"),
        ("star", "01 02 03 04"),
        ("tree", "01 02 13 14"),
        ("grid", "01 03 12 14 34"),
        ("two-sites", "01 02 23 24 34"),
        ("bridge", "01 02 03 04 12 34"),
        ("single-link", "01 02 03 04 12 13 23"),
        ("mesh", "01 02 03 04 12 13 14 23 24 34"),
    ],
)
def test_the_links_of_five_nodes(name: str, links: str) -> None:
    assert " ".join(f"{a}{b}" for a, b in sorted(graph_of(name, 5).links)) == links


@pytest.mark.parametrize("name", [*SHAPES, "random:0.7"])
def test_every_size_is_connected(name: str) -> None:
    for nodes in range(3, 20):
        graph = graph_of(name, nodes)
        assert len(graph.connected_pairs()) == math.comb(nodes, 2)
        assert all(0 <= one < other < nodes for one, other in graph.links)


def test_a_random_graph_has_its_density_and_depends_only_on_the_seed() -> None:
    graphs = [graph_of("random:0.2", 10, seed) for seed in range(20)]
    assert {(len(each.links), len(each.connected_pairs())) for each in graphs} == {(9, 45)}
    assert len({each.links for each in graphs}) == 20
    assert graph_of("random:0.2", 10, seed=3) == graphs[3]
    assert len(graph_of("random:0.6", 10).links) == 27


@pytest.mark.parametrize("name", ["random", "random:x", "random:0", "random:1.5", "random:nan"])
def test_a_density_must_be_a_share(name: str) -> None:
    with pytest.raises(UsageError, match="above 0 and at most 1"):
        graph_of(name, 5)


def test_the_error_for_a_low_density_names_one_that_works() -> None:
    for nodes in range(3, 101):
        with pytest.raises(UsageError, match="too few links") as error:
            graph_of("random:0.001", nodes)
        assert len(graph_of(str(error.value).split()[-3], nodes).links) >= nodes - 1


def test_a_one_way_link_is_no_path() -> None:
    graph = Graph(4, frozenset({(0, 1), (1, 2)}), one_way=frozenset({(2, 3)}))
    assert graph.connected_pairs() == [(0, 1), (0, 2), (1, 2)]
    assert graph.diameter == 2


def test_the_faults_leave_exactly_the_graph() -> None:
    lossy, slow = Impairment(loss=20), Impairment(delay_s=0.05)
    graph = Graph(4, frozenset({(0, 1), (1, 2)}), frozenset({(3, 2)}), {(1, 2): lossy})
    faults = graph.faults("abcd", uniform=slow)
    expected = {"ab": 0, "ba": 0, "bc": 20, "cb": 20, "dc": 0}
    for source, destination in itertools.permutations("abcd", 2):
        suffered = impairments(faults, machine(source), machine(destination))
        assert sum(each.loss for each in suffered) == expected.get(source + destination, 100)
        assert sum(each.delay_s for each in suffered) == 0.05
    assert impairments(faults, machine("a"), machine("etcd")) == ()
    assert graph_of("mesh", 4).faults("abcd", Impairment()) == []
