"""``ipFamily``: pairs of ranges and addresses, their defaults, and what is rejected."""

from __future__ import annotations

import re

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.spec.machines import with_node
from podwire.cluster.spec.node_spec import node_entry
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.retention import Traces, decide_start
from podwire.cluster.supervisor.status_document import range_fields
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import Topology


def test_the_defaults_of_a_dual_cluster() -> None:
    spec = load_spec("clients: 1", ip_family="dual")
    assert (spec.ip_family, spec.families) == ("dual", (4, 6))
    assert [*map(str, spec.network.pod_cidrs)] == ["10.2.0.0/16", "fd00:10:244::/56"]
    assert [*map(str, spec.service_cidrs)] == ["10.3.0.0/16", "fd00:10:96::/112"]
    assert [*map(str, spec.balancer_pools)] == ["172.17.7.128/25", "fd00:172:17::ff:0/112"]
    addresses = (spec.nodes[0].ip6, spec.clients[0].ip6, spec.gateway6, spec.control_plane_ip6)
    assert [*map(format_ip, addresses)] == [f"fd00:172:17::4:{last}" for last in (201, 10, 1, 101)]
    assert format_ip(spec.cluster_dns) == "10.3.0.10"
    assert str(load_spec("ipFamily: dual", nodes=256).network.pod_cidr6) == "fd00:10:244::/48"


def test_an_ipv4_cluster_has_nothing_of_ipv6() -> None:
    spec = load_spec(None)
    assert range_fields(spec) == {"pod_cidr": "10.2.0.0/16", "service_cidr": "10.3.0.0/16"}
    assert "fd00" not in str(default_topology(spec).to_json())
    assert "ip_family" not in Record(Request(), 40).to_json()


def test_an_ipv6_cluster_keeps_ipv4_only_for_its_machines() -> None:
    # The unused default of serviceCIDR is no conflict.
    spec = load_spec("{ipFamily: ipv6, nodeNetwork: {cidr: 10.3.0.0/22}}")
    assert [each.version for each in (*spec.network.pod_cidrs, *spec.balancer_pools)] == [6, 6]
    assert format_ip(spec.cluster_dns) == "fd00:10:96::a"
    assert spec.advertise_ip == spec.control_plane_ip6
    assert [*map(format_ip, spec.nodes[0].addresses)] == ["10.3.0.201", "fd00:172:17::201"]
    assert (range_fields(spec)["pod_cidr"], range_fields(spec)["ip_family"]) == ("", "ipv6")


def test_the_first_service_range_is_the_primary_family() -> None:
    for ranges in ("fd00:1::/112", "fd00:1::/112, 10.3.0.0/16"):
        spec = load_spec(f"{{ipFamily: dual, serviceCIDR: '{ranges}'}}", pod_cidr="10.9.0.0/16")
        assert spec.families == (6, 4)
        assert [*map(str, spec.network.pod_cidrs)] == ["fd00:10:244::/56", "10.9.0.0/16"]


def test_nodes_take_an_address_of_either_family_or_both() -> None:
    text = """
    ipFamily: dual
    nodeNetwork: {cidr: "fd00:5::/48", gateway: "fd00:5::fe"}
    controlPlane: {ip: 172.17.4.9}
    nodes: [{ip: "fd00:5::7"}, {ip: "fd00:5:0:1::9/64,172.17.4.9"}]
    """
    spec = with_node(load_spec(text), "", "172.17.5.3")
    assert [(node_entry(node)["ip"], node_entry(node)["gateway"]) for node in spec.nodes] == [
        ("172.17.4.201/22,fd00:5::7/48", "172.17.4.1,fd00:5::fe"),
        ("172.17.4.9/22,fd00:5:0:1::9/64", "172.17.4.1,fd00:5:0:1::1"),
        ("172.17.5.3/22,fd00:5::5:3/48", "172.17.4.1,fd00:5::fe"),
    ]
    assert spec.control_plane_ip6 == spec.nodes[1].ip6
    assert load_spec(text, changed_nodes=[*map(node_entry, spec.nodes)]) == spec
    topology = default_topology(spec)
    assert Topology.from_json(topology.to_json()) == topology


@pytest.mark.parametrize(
    ("cidr", "expected"),
    [("10.0.0.0/8,fd00:5::/64", "fd00:5::1:2:3"), ("10.1.0.0/20,fd00:5::/112", "fd00:5::203")],
)
def test_default_addresses_are_distinct_in_large_and_small_networks(
    cidr: str, expected: str
) -> None:
    ranges = "serviceCIDR: 100.64.0.0/16, network: {podCIDR: 100.65.0.0/16}"
    text = f"{{nodeNetwork: {{cidr: '{cidr}'}}, nodes: [{{ip: 10.1.2.3}}], {ranges}}}"
    assert format_ip(load_spec(text, ip_family="dual").nodes[0].ip6) == expected


@pytest.mark.parametrize(
    ("family", "fields", "message"),
    [
        ("both", "", "ipFamily: 'both' is not one of ipv4, dual, ipv6"),
        ("dual", "network: weave", "the pod network weave does not support IPv6"),
        ("ipv6", "era: '2017'", "the era 2017 has no IPv6"),
        ("dual", "era: '2018'", "the era 2018 has no IPv6"),
        ("dual", "network: calico, racks: [{routers: 2}]", "IPv6 with two routers is not emulated"),
        ("dual", "racks: 1, nodes: [{ip: 'fd00::1'}]", "give only the IPv4 address"),
        ("dual", "racks: 1, serviceCIDR: 'fd00:172:20::/112'", "the link rack-0"),
        ("ipv6", "nodes: [a, b], links: [{ends: [a, b], mtu: 1200}]", "needs at least 1280"),
        ("ipv4", "serviceCIDR: 'fd00:1::/112'", "serviceCIDR: fd00:1::/112 is IPv6, which the"),
        ("ipv4", "nodes: [{ip: 'fd00::1'}]", "nodes[0].ip: fd00::1 is IPv6, which the"),
        ("ipv6", "network: {podCIDR: 10.9.0.0/16}", "podCIDR: 10.9.0.0/16 is IPv4, which the"),
        ("ipv6", "loadBalancerPool: 10.9.0.0/24", "Pool: 10.9.0.0/24 is IPv4, which the"),
        ("dual", "serviceCIDR: '10.8.0.0/16,10.9.0.0/16'", "has two IPv4 values"),
        ("dual", "serviceCIDR: '10.8.0.0/16,'", "serviceCIDR: '' is not an IPv4"),
        ("dual", "serviceCIDR: 'fd00:1::/126'", "too small (at most /124)"),
        ("dual", "serviceCIDR: 'fd00:1::/48'", "too large (at least /64)"),
        ("dual", "serviceCIDR: 'fd00:10:244::/112'", "overlaps serviceCIDR"),
        ("dual", "network: {podCIDR: 'fe80::/64'}", "overlaps the link-local range"),
        ("dual", "network: {podCIDR: 'fd00:1::/126'}", "is too small"),
        ("dual", "nodes: 4, network: {podCIDR: 'fd00:1::/64'}", "too few for 4 nodes"),
        ("dual", "network: {type: gossip, podCIDR: 'fd00:1::/120'}", "use /112 or a shorter"),
        ("dual", "nodeNetwork: {cidr: 'fd00:1::/124'}", "has no address for the machine at"),
        ("dual", "nodeNetwork: {gateway: 'fd00:1::1'}", "is not a host address in"),
        ("dual", "nodes: [{ip: 'fd00:1::7'}]", "fd00:1::7 is not in nodeNetwork"),
        ("dual", "nodes: [{}, {ip: 'fd00:172:17::4:201'}]", "is already nodes[0].ip"),
        ("dual", "nodes: [{ip: 'fd00:172:17::4:101'}]", "is already the control plane's"),
        ("dual", "loadBalancerPool: 'fd00:172:17::4:0/112'", "the address of a machine"),
    ],
)
def test_errors_are_one_line(family: str, fields: str, message: str) -> None:
    with pytest.raises(UsageError, match=f"^[^\n]*{re.escape(message)}[^\n]*$"):
        load_spec(f"{{{fields}}}", ip_family=family)


def test_the_addresses_of_a_routed_network_follow_from_its_ipv4_ones() -> None:
    spec = with_node(load_spec("{ipFamily: dual, racks: 2, nodes: 2, clients: 1}"), "", "")
    machines = default_topology(spec).by_name
    found = {
        name: [str(each.addresses[1]) for each in machines[name].interfaces]
        for name in ("node-2", "client-0", "tor-1")
    }
    assert found == {
        "node-2": ["fd00:172:20::12/64"],
        "client-0": ["fd00:203:0:113::10/64"],
        "tor-1": ["fd00:172:20:1::1/64", "fd00:172:23::3/127", "fd00:172:23:1::3/127"],
    }
    assert format_ip(machines["node-1"].gateway6) == "fd00:172:20:1::1"
    assert str(spec.balancer_pool6) == "2001:db8:100::/112"


def test_a_cluster_resumes_only_with_its_families() -> None:
    record = Record.parse(Record(Request(ip_family="dual"), 40).to_json(), "podwire")
    assert record is not None
    dual = record.request.spec()
    swapped = load_spec("{ipFamily: dual, serviceCIDR: 'fd00:10:96::/112'}")
    assert decide_start(dual, load_spec("ipFamily: dual")).fields == ()
    assert "the first range of serviceCIDR" in decide_start(dual, swapped).reason
    for stored in (load_spec(None), Traces(networks=frozenset({"flannel"}))):
        assert decide_start(stored, dual).fields == ("ipFamily",)
