"""Racks, routers and links in the cluster file: addresses, placement and errors."""

from __future__ import annotations

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.spec.machines import with_node
from podwire.cluster.spec.node_spec import node_entry
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import MANAGEMENT, Topology

CHAIN = """
routers: [r1, {name: r2, as: 65010}, {name: r3, bgp: false}]
links:
- [node-0, node-1, r1]
- [node-2, r3]
- {ends: [r1, r2], delay: 20ms, rate: 100mbit, mtu: 1400, loss: 1%, jitter: 2ms}
- [r2, r3]
"""


def topology(text: str) -> Topology:
    return default_topology(load_spec(text))


def addresses(found: Topology, *names: str) -> dict[str, str]:
    return {
        name: " ".join(str(each.addresses[0]) for each in found.by_name[name].interfaces)
        for name in names
    }


def test_addresses_and_as_numbers_of_racks() -> None:
    found = topology("{racks: 2, nodes: 3, clients: 1}")
    assert addresses(found, "node-1", "node-2", "client-0", "tor-1", "spine-1", "border") == {
        "node-1": "172.20.1.11/24",
        "node-2": "172.20.0.12/24",
        "client-0": "203.0.113.10/24",
        "tor-1": "172.20.1.1/24 172.23.0.3/31 172.23.1.3/31",
        "spine-1": "172.23.1.0/31 172.23.1.2/31 172.23.1.4/31",
        "border": "203.0.113.1/24 172.23.0.5/31 172.23.1.5/31",
    }
    assert {each.name: each.asn for each in found.of_kind("router")} == {
        "tor-0": 65000,
        "tor-1": 65001,
        "border": 64700,
        "spine-0": 64600,
        "spine-1": 64600,
    }
    assert found.by_name["node-1"].asn == 65001
    assert [*map(format_ip, found.by_name["node-1"].gateways)] == ["172.20.1.1"]


def test_two_routers_in_a_rack() -> None:
    found = topology("{network: calico, racks: [{name: a, routers: 2, nodes: 1}]}")
    assert addresses(found, "node-0") == {"node-0": "172.20.0.11/24 172.21.0.11/24"}
    assert format_ip(found.by_name["node-0"].loopback) == "172.22.0.11"
    assert [found.by_address[ip].name for ip in found.by_name["node-0"].gateways] == [
        *("tor-a", "tor-ab")
    ]


def test_zones_have_separate_spines_with_the_delay_between_them() -> None:
    found = topology("{racks: 3, zones: {count: 2, delay: 10ms}}")
    assert [each.asn for each in found.machines if each.role == "spine"] == [
        *(64600, 64600, 64601, 64601)
    ]
    assert (found.delay_s("node-0", "node-1"), found.delay_s("node-0", "node-2")) == (0.01, 0)


def test_links_and_their_properties() -> None:
    found = topology(CHAIN)
    assert addresses(found, "node-1", "r2") == {
        "node-1": "172.24.0.12/24",
        "r2": "172.24.2.1/31 172.24.2.2/31",
    }
    link = found.segments[3]
    assert (link.delay_s, link.jitter_s, link.loss, link.rate) == (0.02, 0.002, 1, 100_000_000)
    assert [port.interface.mtu for port in found.ports[link.name]] == [1400, 1400]
    assert [(each.asn, each.speaks_bgp) for each in found.of_kind("router")] == [
        *((64800, True), (65010, True), (64802, False))
    ]


def test_an_entry_of_routers_changes_a_router_of_the_racks() -> None:
    found = topology("{racks: 2, routers: [{name: tor-0, bgp: false}, {name: tor-1, as: 65500}]}")
    assert (found.by_name["tor-0"].asn, found.by_name["tor-0"].speaks_bgp) == (65000, False)
    assert found.by_name["node-1"].asn == 65500


@pytest.mark.parametrize(
    ("text", "racks"),
    [
        ("{racks: [a, b], nodes: 3}", "aba"),
        ("racks: [{name: a, nodes: 1}, {name: b, nodes: 3}]", "abbb"),
        ("{racks: [{name: a, nodes: 3}, b], nodes: 4}", "abaa"),
        ("{racks: [{name: a, nodes: 1}, b], nodes: [{}, {rack: a}]}", "ba"),
        ("{racks: [a, b], nodes: [{ip: 172.20.1.11}, {}]}", "bb"),
        ("{racks: [a, b], zones: 2, nodes: [{zone: zone-1}]}", "b"),
    ],
)
def test_placement(text: str, racks: str) -> None:
    nodes = load_spec(text).nodes
    assert "".join(node.labels["rack"] for node in nodes) == racks
    assert len({node.ip for node in nodes}) == len(nodes)


@pytest.mark.parametrize("text", ["racks: [{name: a, nodes: 2}, {name: b, nodes: 1}]", CHAIN])
def test_the_other_nodes_keep_their_addresses_when_one_is_removed(text: str) -> None:
    spec = load_spec(text)
    changed = load_spec(text, changed_nodes=[*map(node_entry, spec.nodes[1:])])
    assert (changed.nodes, changed.routers) == (spec.nodes[1:], spec.routers)


def test_an_added_node_goes_to_the_emptiest_rack() -> None:
    spec = with_node(load_spec("racks: 2"), "", "")
    assert (spec.nodes[-1].rack, format_ip(spec.nodes[-1].ip)) == ("rack-1", "172.20.1.12")
    assert load_spec("racks: 2", changed_nodes=[*map(node_entry, spec.nodes)]).nodes == spec.nodes
    with pytest.raises(UsageError, match="would have no link"):
        with_node(load_spec(CHAIN), "", "")


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("racks: 0", "racks: must be between 1 and 32"),
        ("racks: true", "racks: expected a number or a list"),
        ("racks: [a, a]", "racks[1].name: 'a' is already"),
        ("{network: calico, racks: [{name: a, routers: 2}, ab]}", "racks[1].name: "),
        ("racks: [{zone: west}, {}]", "racks[1].zone: required"),
        ("{racks: [{nodes: 2}], nodes: 3}", "nodes: the cluster has 3"),
        ("{racks: 1, nodes: 245}", "nodes[244]: rack-0 has no room"),
        ("{racks: 32, zones: 32, spines: 8}", "racks: at most 128 routers"),
        ("{racks: 2, serviceCIDR: 172.20.0.0/16}", "racks[0]: the subnet 172.20.0.0/24 overlaps"),
        ("{racks: 2, nodes: [{rack: c}]}", "nodes[0].rack: 'c' is not one of"),
        ("{racks: 2, nodes: [{ip: 10.9.9.9}]}", "nodes[0].ip: 10.9.9.9 is not in the subnet"),
        ("{racks: 2, nodes: [{ip: 172.20.0.1}]}", "nodes: the ip 172.20.0.1 of node-0 is already"),
        ("{racks: 2, nodes: [{gateway: 172.20.1.1}]}", "nodes[0].gateway: 172.20.1.1 is not a"),
        ("{racks: 2, nodes: [{labels: {rack: x}}]}", "nodes[0].labels.rack: 'x' conflicts"),
        ("{racks: 2, nodes: [tor-0]}", "nodes[0].name: 'tor-0' is already"),
        ("nodes: [{rack: a}]", "nodes[0].rack: the cluster has no racks"),
        ("spines: 3", "spines: only a cluster with racks"),
        ("loadBalancerMode: bgp", "loadBalancerMode: bgp needs a router"),
        ("links: [[node-0, x]]", "links[0]: unknown machine 'x'"),
        ("links: [[node-0, node-1]]", "nodes[2]: node-2 has no link"),
        (
            "{nodes: 1, routers: [r1], links: [[node-0, R1]]}",
            "links[0]: unknown machine 'R1'; add it to nodes or routers; did you mean r1?",
        ),
        (
            "routers: [{name: r, asn: 1}]",
            "routers[0].asn: unknown field (known: name, as, bgp); did you mean as?",
        ),
        ("racks: [node-1, b]", "racks[0].name: 'node-1' is also the name of a machine"),
        ("racks: [a, tor-a]", "racks[1].name: 'tor-a' is also the name of a machine"),
        ("racks: [etcd]", "racks[0].name: 'etcd' is also the name of a machine"),
        ("{zones: 2, racks: [zone-1]}", "racks[0].name: 'zone-1' is also the name of a zone"),
        ("links: [[node-0]]", "links[0]: a link needs"),
        ("links: [[node-0, node-0]]", "links[0]: node-0 is listed twice"),
        ("{racks: 1, routers: [r]}", "routers[0]: r has no link"),
        ("{racks: 1, routers: [r, r]}", "routers[1].name: 'r' is already"),
        ("{racks: 1, routers: [etcd]}", "routers[0].name: 'etcd' is the name of another"),
        (CHAIN + "- {ends: [r1, r3], cidr: 10.3.0.0/31}", "links[4].cidr: 10.3.0.0/31 overlaps"),
        (CHAIN + "- {ends: [r1, r2, r3], cidr: 10.9.0.0/30}", "links[4]: 10.9.0.0/30 is too small"),
        (CHAIN + "- {ends: [r1, r3], rate: 100}", "links[4].rate must be a number with a unit"),
        (CHAIN + "- {ends: [r1, r3], loss: 100%}", "links[4].loss: must be"),
        (CHAIN + "- {ends: [r1, r3], jitter: 1ms}", "links[4].jitter: must not exceed"),
        (CHAIN + "- {ends: [r1, r3], latency: 1ms}", "links[4].latency: unknown field"),
        (CHAIN + "zones: {count: 2, delay: 1ms}", "zones.delay: with links"),
    ],
)
def test_errors_name_the_field(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=f"^{re.escape(error)}[^\n]*$"):
        load_spec(text)


@given(
    racks=st.lists(st.integers(1, 2), min_size=1, max_size=32),
    spines=st.integers(1, 4),
    zones=st.integers(1, 4),
    nodes=st.integers(1, 12),
    clients=st.integers(0, 2),
)
def test_every_interface_has_a_unique_address_in_its_segment(
    racks: list[int], spines: int, zones: int, nodes: int, clients: int
) -> None:
    file = {"racks": [{"routers": count} for count in racks], "spines": spines, "zones": zones}
    file |= {"nodes": nodes, "clients": clients, "network": "calico"}
    found = topology(json.dumps(file))
    assert len(found.by_address) == sum(len(each.addresses) for each in found.machines)
    for segment in (each for each in found.segments if each.name != MANAGEMENT):
        assert all(port.ip in segment.prefixes[0] for port in found.ports[segment.name])
    assert Topology.from_json(json.loads(json.dumps(found.to_json()))) == found
