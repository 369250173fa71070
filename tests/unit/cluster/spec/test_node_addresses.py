"""The allocation of addresses to separately started nodes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.spec import node_addresses
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.node_addresses import (
    KnownNodes,
    NodeRequest,
    StoredNode,
    allocate,
    locate,
    predecessor,
    reject_renaming,
)
from podwire.cluster.spec.plan import NodePlan, make_plan
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

# Only .5 and .6 are free.
SMALL = """
nodeNetwork: {cidr: 10.7.0.0/29}
controlPlane: {ip: 10.7.0.2}
etcd: {ip: 10.7.0.3}
nodes: [{ip: 10.7.0.4}]
"""


class Nodes:
    def __init__(self, text: str = "") -> None:
        self.plan = make_plan(load_spec(text), Path("/nonexistent"), 77)
        self.known = KnownNodes()

    def start(self, name: str, host: str | None = None, ip: str = "") -> NodePlan:
        self.stop(name)
        request = NodeRequest(name, parse_ip(ip) if ip else None, host)
        node = allocate(self.plan, request, self.known)
        self.known = KnownNodes(self.known.with_node(node), {*self.known.running, name})
        return node

    def stop(self, name: str) -> None:
        self.known = replace(self.known, running=self.known.running - {name})

    def delete(self, name: str) -> None:
        self.known = self.known.with_existing(self.known.stored.keys() - {name})


def addresses(node: NodePlan) -> tuple[str, str]:
    return format_ip(node.spec.ip), node.host


NAMES = st.sampled_from(["node-0", "a", "b", "c"])
HOSTS = st.sampled_from([None, "10.0.0.7", "10.0.4.7", "10.0.0.201", "10.0.0.204"])


@given(st.lists(st.tuples(NAMES, HOSTS)))
def test_emulated_addresses_stay_with_names_and_host_addresses_with_the_last_start(starts) -> None:
    nodes, first = Nodes("ipFamily: dual"), {}
    for name, host in starts:
        node = nodes.start(name, host)
        assert first.setdefault(name, node.spec) == node.spec
        assert len({ip for each in first.values() for ip in (each.ip, each.ip6)}) == 2 * len(first)
        assert [n for n, each in nodes.known.stored.items() if each.host == node.host] == [name]


def test_a_new_node_gets_the_derived_address_if_that_is_free() -> None:
    assert addresses(Nodes().start("a", "10.0.1.9"))[0] == "172.17.5.9"
    for reserved in ("0.0", "0.1", "0.51", "0.101", "0.202", "3.255"):
        assert addresses(Nodes().start("a", f"10.0.{reserved}"))[0] == "172.17.4.204"


def test_a_free_address_is_outside_the_pool_of_load_balancers() -> None:
    assert addresses(Nodes("loadBalancerPool: 172.17.4.204/30").start("a"))[0] == "172.17.4.208"


def test_a_stopped_node_keeps_its_loopback_address_until_it_is_deleted() -> None:
    nodes = Nodes()
    assert addresses(nodes.start("a")) == ("172.17.4.204", "127.77.1.4")
    nodes.stop("a")
    assert addresses(nodes.start("b")) == ("172.17.4.205", "127.77.1.5")
    nodes.delete("a")
    assert addresses(nodes.start("b")) == ("172.17.4.205", "127.77.1.5")
    assert list(locate(nodes.known.stored, {})) == ["b"]
    nodes.delete("a")
    assert addresses(nodes.start("c")) == ("172.17.4.206", "127.77.1.4")


def test_nodes_on_a_shared_host_get_free_ports(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_UNDERLAY", "shared")
    nodes = Nodes()
    started = [nodes.start(name) for name in ("node-2", "a", "b")]
    assert len({p for n in started for p in (n.vxlan_port, n.carrier_port, n.kubelet_port)}) == 9
    assert nodes.start("a") == started[1]


@pytest.mark.parametrize(("text", "error"), [(SMALL, "no free address"), ("", "already has 2")])
def test_a_full_cluster_has_room_once_a_node_is_stopped_and_deleted(text, error, monkeypatch):
    monkeypatch.setattr(node_addresses, "MAX_STORED_NODES", 9 if text else 2)
    nodes = Nodes(text)
    nodes.start("a")
    nodes.start("b")
    for step in (nodes.delete, nodes.stop):
        step("a")
        with pytest.raises(UsageError, match=error):
            nodes.start("c")
    nodes.delete("a")
    nodes.start("c")
    assert list(nodes.known.stored) == ["b", "c"]


def test_an_explicit_address_wins_unless_a_running_node_has_it() -> None:
    nodes = Nodes()
    nodes.start("a")
    nodes.start("b")
    with pytest.raises(UsageError, match=r"--ip: 172\.17\.4\.204 is the address of node a"):
        nodes.start("b", ip="172.17.4.204")
    nodes.stop("a")
    assert addresses(nodes.start("b", ip="172.17.4.204"))[0] == "172.17.4.204"
    assert list(locate(nodes.known.stored, {})) == ["b"]
    assert addresses(nodes.start("a"))[0] == "172.17.4.205"


def test_an_edited_cluster_file_wins() -> None:
    nodes = Nodes()
    nodes.start("a")
    nodes.plan = Nodes("nodes: 4").plan
    with pytest.raises(UsageError, match=r"the cluster file: .* is the address of node a"):
        nodes.start("node-3")
    assert addresses(nodes.start("a")) == ("172.17.4.205", "127.77.1.5")
    nodes.plan = Nodes(SMALL).plan
    assert addresses(nodes.start("a"))[0] == "10.7.0.5"


@pytest.mark.parametrize(
    ("edited", "node", "former"),
    [
        ("[a, c]", NodeRequest("c"), "b"),
        ("[b]", NodeRequest("b"), "a"),
        ("[b, a]", NodeRequest("b"), None),
        ("[a, b, c]", NodeRequest("c"), None),
        ("[a]", NodeRequest("c"), None),
        ("[a, c]", NodeRequest("c", parse_ip("172.17.4.9")), None),
    ],
)
def test_a_predecessor_has_left_the_cluster_file(edited, node, former) -> None:
    nodes = Nodes("nodes: [a, b]")
    nodes.start("a")
    nodes.start("b")
    assert predecessor(load_spec(f"nodes: {edited}"), node, nodes.known.stored) == former


def test_a_node_that_already_has_the_address_has_no_predecessor() -> None:
    taken = StoredNode(parse_ip("172.17.4.201"))
    assert predecessor(load_spec("nodes: [b]"), NodeRequest("b"), {"a": taken, "b": taken}) is None


def test_a_node_is_replaced_only_after_its_deletion() -> None:
    with pytest.raises(UsageError, match="run 'kubectl delete node b' and start c again"):
        reject_renaming("c", "b", {"a", "b"})
    reject_renaming("c", "b", {"a"})


def test_the_loopback_address_of_a_running_node_is_not_taken() -> None:
    nodes = Nodes()
    nodes.start("a", "127.77.1.1")
    with pytest.raises(UsageError, match="--underlay: node a is running"):
        nodes.start("b", "127.77.1.1")
    assert nodes.start("node-0").host == "127.77.1.4"
    assert nodes.start("node-1") == nodes.plan.nodes[1]


def test_a_node_of_the_file_keeps_its_settings_at_another_address() -> None:
    nodes = Nodes("zones: 2\nipFamily: dual\nnodes: [{ip: '172.17.5.2/24'}, {}]")
    planned, moved = nodes.plan.nodes[1].spec, nodes.start("node-1", ip="172.17.4.9").spec
    assert moved.ip6 != planned.ip6
    assert moved == replace(planned, ip=parse_ip("172.17.4.9"), ip6=moved.ip6)
    near, far = (nodes.start("a", ip=ip).spec for ip in ("172.17.5.9", "172.17.6.9"))
    assert (near.network.length, far.network.length, near.zone) == (24, 22, "")


def test_the_first_trace_of_a_name_or_address_is_recovered() -> None:
    traces = [("a", 2), ("b", 1), ("b", 0), ("0.0.0.3", 3), ("b", 3), ("b", 4), ("c", 3)]
    known = KnownNodes({"a": StoredNode(1)}).recovering(traces)
    assert known.stored == {"a": StoredNode(1), "b": StoredNode(3)}
    assert known.with_existing({"0.0.0.3"}).deleted == {"a"}


def test_node_objects_locate_only_the_nodes_that_have_not_started_here() -> None:
    def at(ip: int, host: str) -> StoredNode:
        return StoredNode(ip, 0, host, 8472, 8473)

    stored = {"moved": at(1, "h1"), "displaced": at(2, ""), "recovered": StoredNode(3)}
    found = {"recovered": at(3, "h3"), "remote": at(4, "h4")}
    outdated = {"moved": at(7, "h7"), "displaced": at(2, "h2"), "stopped": at(5, "h1")}
    outdated |= {"replaced": at(1, "h8"), "ipv6-only": at(0, "h9")}
    assert locate(stored, found | outdated) == {**found, "moved": stored["moved"]}


def test_repeating_the_file_s_address_keeps_its_ipv6_address() -> None:
    ip6 = format_ip(Nodes("ipFamily: dual").plan.nodes[2].spec.ip6)
    nodes = Nodes(f"ipFamily: dual\nnodes: [{{ip: '172.17.4.9,{ip6}'}}]")
    assert format_ip(nodes.start("node-0", ip="172.17.4.9").spec.ip6) == ip6
