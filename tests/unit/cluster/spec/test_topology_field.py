"""The cluster file's ``topology``, its options, and what is stored of them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.topology.plan import named_topologies
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.options import FLAGS
from podwire.cluster.spec.request import Record, Request, topology_option
from podwire.cluster.state.retention import decide_start
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    from pathlib import Path


def test_a_seed_gives_the_graph_of_compare() -> None:
    option = FLAGS["topology"].parse("random:0.4,seed=3,loss=5%")
    graph = load_spec("topology: {file: gone, latency: 2ms}", nodes=9, topology=option).graph
    assert graph.links == named_topologies("random:0.4", [9])[0].graph(seed=3).links
    assert graph.all_links == Impairment(loss=5, delay_s=0.002)


def test_a_shape_follows_the_order_of_the_nodes() -> None:
    graph = load_spec("{topology: line, nodes: [c, {name: a}, null]}").graph
    assert graph.unlinked_from("c") == {"node-2"}


def test_a_stored_cluster_does_not_need_its_file(tmp_path: Path) -> None:
    text, file = "topology: {file: lab.txt}", tmp_path / "lab.txt"
    file.write_text("nodes 4\nname 3 oslo\nlink 0 oslo")
    request = Request(text, topology=topology_option(None, str(tmp_path / "cluster.yaml"), text))
    file.unlink()
    stored = Record.parse(Record(request, 1).to_json(), "podwire").request.spec()
    assert (stored.nodes[3].name, stored.graph.links) == ("oslo", {(0, 3)})
    other = load_spec(None, topology={"text": "nodes 4\nname 3 oslo"})
    assert decide_start(stored, other).fields == ("topology",)


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ("topology: rign", "topology: unknown topology 'rign'"),
        ("topology: [ring]", "topology: expected a shape"),
        ("topology: {loss: 5}", "topology: expected a shape"),
        ("topology: {shape: ring, text: nodes 3}", "shape and text exclude each other"),
        ("topology: {shape: ring, seed: 2}", "only the shape random:DENSITY has a seed"),
        ("topology: {shape: ring, loss: 100}", "topology: loss must be"),
        ("topology: {file: lab.txt}", "no file can be read here"),
        ("topology: ring, nodes: 2", "3 to 1000 nodes, got 2"),
        ("topology: ring, racks: 3", "cannot be combined with racks"),
        ("topology: ring, etcd: {ip: 172.17.4.201}", "only its neighbors would reach a server"),
        ("topology: {text: nodes 3}, nodes: 4", "the topology has 3 nodes, not 4"),
        (r'topology: {text: "nodes 3\nname 0 a"}, nodes: [a, b, c]', "has no node 'b'"),
        (r'topology: {text: "nodes 3\nlink 0 1"}, network: weave', "no path between node-0 and"),
    ],
)
def test_errors(fields: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        load_spec(f"{{{fields}}}")
