"""The topology of a cluster file, with clients and zones."""

from __future__ import annotations

import json

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.spec.machines import with_node
from podwire.cluster.spec.node_spec import node_entry
from podwire.cluster.spec.zones import ZONE_LABEL
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import Topology


def test_the_default_topology_is_one_segment_with_a_gateway() -> None:
    topology = default_topology(load_spec(None))
    assert [(each.name, each.kind, format_ip(each.ip)) for each in topology.machines] == [
        ("gateway", "gateway", "172.17.4.1"),
        ("controlplane", "server", "172.17.4.101"),
        ("etcd", "server", "172.17.4.51"),
        ("node-0", "node", "172.17.4.201"),
        ("node-1", "node", "172.17.4.202"),
        ("node-2", "node", "172.17.4.203"),
    ]
    document = topology.to_json()
    assert document["machines"][3]["interfaces"] == [
        {
            "name": "eth0",
            "mac": "02:42:ac:11:04:c9",
            "mtu": 1500,
            "addresses": ["172.17.4.201/22"],
            "segment": "nodes",
        }
    ]
    assert document["segments"] == [{"name": "nodes", "prefixes": ["172.17.4.0/22"]}]
    assert document["links"] == document["faults"] == []


def test_subnets_shared_addresses_and_a_node_called_gateway() -> None:
    text = """
    nodes: [{name: gateway, ip: 172.17.4.101, kubelet: false}, {ip: 172.17.5.9/24}]
    zones: {count: 2, delay: 5ms}
    clients: 1
    """
    topology = default_topology(load_spec(text))
    assert len(topology.by_name) == len(topology.machines)
    assert [*map(str, topology.of_kind("gateway")[0].nic.addresses)] == [
        "172.17.4.1/22",
        "172.17.5.1/24",
    ]
    assert topology.by_name["gateway"].kind == "machine"
    assert topology.by_name["controlplane"].runs_on == "gateway"
    assert topology.delay_s("controlplane", "node-1") == 0.005
    assert Topology.from_json(json.loads(json.dumps(topology.to_json()))) == topology


def test_the_delay_applies_only_between_different_zones() -> None:
    spec = load_spec("{nodes: 5, clients: 1, zones: {count: 3, delay: 10ms}}")
    assert [node.labels[ZONE_LABEL][-1] for node in spec.nodes] == [*"01201"]
    topology = default_topology(spec)
    for one in topology.machines:
        for other in topology.machines:
            expected = [0.01] if one.zone and other.zone and one.zone != other.zone else []
            assert [each.delay_s for each in topology.latency(one.name, other.name)] == expected
            assert topology.delay_s(one.name, other.name) == sum(expected)


def test_the_topology_grows_linearly() -> None:
    topology = default_topology(load_spec("{nodes: 1000, zones: {count: 3, delay: 1ms}}"))
    assert len(json.dumps(topology.to_json())) < 300 * len(topology.machines)


def test_an_added_node_goes_to_the_emptiest_zone_and_is_stored_there() -> None:
    text = "{zones: 3, nodes: [a, {name: b, zone: zone-0}, c]}"
    spec = with_node(load_spec(text), "d", "")
    assert [node.zone for node in spec.nodes] == ["zone-0", "zone-0", "zone-2", "zone-1"]
    assert load_spec(text, changed_nodes=[*map(node_entry, spec.nodes[1:])]).nodes == spec.nodes[1:]


def test_options_override_the_file() -> None:
    spec = load_spec("{clients: 1, zones: {count: 2, delay: 3ms}}", clients=0, zones=3)
    assert (spec.clients, spec.zones) == ((), (("zone-0", "zone-1", "zone-2"), 0.003))


def test_a_zone_may_have_any_name_without_the_field_zones() -> None:
    spec = load_spec("nodes: [{zone: west}, {}]")
    assert [node.labels for node in spec.nodes] == [{ZONE_LABEL: "west"}, {}]


def test_clients_take_free_addresses_and_keep_them_when_nodes_are_removed() -> None:
    text = "{clients: 2, nodes: [{ip: 172.17.4.10}, {}], loadBalancerPool: 172.17.4.12/30}"
    spec = load_spec(text)
    assert [format_ip(client.ip) for client in spec.clients] == ["172.17.4.11", "172.17.4.16"]
    assert load_spec(text, changed_nodes=[node_entry(spec.nodes[1])]).clients == spec.clients
    with pytest.raises(UsageError, match="is already the address of client-0"):
        with_node(spec, "", "172.17.4.11")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("clients: -1", "clients: must be between 0 and 100, got -1"),
        ("clients: [a]", "clients: expected a number, found a list"),
        ("{clients: 1, nodes: [client-0]}", "'client-0' is already the name of a client"),
        (
            "{clients: 9, nodeNetwork: {cidr: 10.9.0.0/29}, nodes: [{ip: 10.9.0.2}]}",
            "has only 4 free addresses for 9 clients",
        ),
        ("zones: 0", "zones: must be between 1 and 32, got 0"),
        ("zones: true", "zones: expected a number or a mapping"),
        ("zones: [a, b]", "zones: expected a number or a mapping"),
        ("zones: {delay: 1ms}", "zones.count: the number of zones is required"),
        ("zones: {count: 2, delay: 10}", "zones.delay: 10 is not a duration"),
        ("zones: {count: 2, delay: -1ms}", "zones.delay: '-1ms' is not a duration"),
        ("zones: {count: 2, delay: 1m}", "zones.delay: must be at most 5s, got 1m"),
        ("zones: {count: 2, loss: 1}", "zones.loss: unknown field"),
        ("{zones: 2, nodes: [{zone: west}]}", "nodes[0].zone: 'west' is not one of zone-0, zone-1"),
        ("nodes: [{zone: 'a b'}]", "nodes[0].zone: 'a b' is not a valid zone name"),
        ("nodes: [{zone: ''}]", "nodes[0].zone: '' is not a valid zone name"),
        (
            f"{{zones: 2, nodes: [{{labels: {{{ZONE_LABEL}: east}}}}]}}",
            "'east' conflicts with the node's zone 'zone-0'",
        ),
    ],
)
def test_bad_values_are_rejected_in_one_line(text: str, message: str) -> None:
    with pytest.raises(UsageError) as caught:
        load_spec(text)
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("name", "ip", "message"),
    [
        ("b", "", "name: 'b' is already the name of a node"),
        ("", "172.17.4.202", "ip: 172.17.4.202 is already the address of b"),
        ("", "172.17.7.255", "ip: 172.17.7.255 is the broadcast address of 172.17.4.0/22"),
    ],
)
def test_an_added_node_needs_a_usable_name_and_address(name: str, ip: str, message: str) -> None:
    with pytest.raises(UsageError) as raised:
        with_node(load_spec("nodes: [a, b]"), name, ip)
    assert str(raised.value) == message


@pytest.mark.parametrize(("name", "rule"), [("x" * 64, "at most 63"), ("x-", "at each end")])
def test_an_invalid_node_name_is_reported_with_its_rule(name: str, rule: str) -> None:
    with pytest.raises(UsageError, match=rule):
        with_node(load_spec("nodes: 1"), name, "")
