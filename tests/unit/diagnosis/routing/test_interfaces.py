"""Interfaces that are down, or have lost their address or their carrier."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.routing.interfaces import failed_interfaces, lost_carriers
from podwire.emulator.net.topology import MANAGEMENT
from tests.support.diagnosis.evidence import (
    cluster,
    device,
    interface,
    machine,
    mismatch,
    node,
    topology,
)
from tests.support.diagnosis.obstacles import (
    causes_of,
    facts,
    obstacle,
    routed_cluster,
    routed_topology,
)

RACK = routed_topology(["node-0 node-1 tor", "tor spine", "spine"])
DOWN = device("eth0", "172.18.0.10/24", up=False)


def with_nic(nic: dict[str, Any], *deviations: dict[str, Any], **fields: Any):
    root = {"devices": [nic], "deviations": [*deviations]}
    return [*failed_interfaces(cluster(node("node-0", root=root), "node-1", **fields))]


def test_a_node_whose_only_interface_is_down_is_isolated() -> None:
    (found,) = with_nic(DOWN)
    assert facts(found) == {
        "kind": "nic-down",
        "depth": Depth.LINK,
        "cause": "node-0's eth0 is down, so node-0 reaches no other machine.",
        "remedy": "Restore it, and then the routes that it had: podwire exec node-0 -- ip link set "
        "eth0 up",
        "node": "node-0",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"node-0"},
    }


def test_an_interface_needs_its_address_with_any_prefix_length() -> None:
    assert with_nic(device("eth0", "10.0.0.1/8", "172.18.0.10/16")) == []
    (found,) = with_nic(device("eth0", "172.18.0.100/24"))
    assert found.finding.kind == "nic-address"
    problem = "node-0's eth0 has lost its address 172.18.0.10/24, and has 172.18.0.100 instead"
    assert found.finding.problem == problem
    assert "-- ip addr add 172.18.0.10/24 dev eth0 && " in found.finding.remedy
    assert found.finding.remedy.endswith("172.18.0.0/24 dev eth0 src 172.18.0.10")


def test_a_starting_node_and_an_absent_device_are_not_examined() -> None:
    assert with_nic(DOWN, topology=topology(machine("node-0", state="starting"))) == []
    assert with_nic(device("other", up=False)) == []


def test_the_nodes_own_repair_of_that_interface_replaces_the_default() -> None:
    own = mismatch("device", "eth0", aspect="down", device="eth0", repair="sh -c 'up; routes'")
    unrelated = [own | {"device": "cni0"}, own | {"aspect": "mtu", "reason": "too small"}]
    (found,) = with_nic(DOWN, own, *unrelated)
    assert found.finding.problem == "node-0's eth0 is down"
    assert found.finding.remedy == "Restore it: podwire exec node-0 -- sh -c 'up; routes'"
    assert found.deviations == [own]


def test_a_setting_that_disables_ipv6_is_why_only_an_ipv6_address_is_lost() -> None:
    sysctl = mismatch("sysctl", "disable_ipv6", found="1", wanted="0", device="", repair="undo")
    harmful = sysctl | {"reason": "IPv6 is off"}
    (found,) = with_nic(device("eth0"), harmful, sysctl, version=6)
    assert found.finding.problem == "disable_ipv6 is 1 on node-0 instead of 0 (IPv6 is off)"
    assert found.deviations == [harmful]
    assert with_nic(device("eth0"), harmful)[0].deviations == []
    assert with_nic(DOWN, harmful, version=6)[0].deviations == []
    lost = mismatch("address", "eth0", device="eth0", repair="add")
    assert with_nic(device("eth0"), lost)[0].deviations == [lost]


@pytest.mark.parametrize(
    ("name", "nic", "label", "peers", "peer", "segment"),
    [
        ("tor", "eth0", "tor's eth0 (to node-0 and node-1)", {"node-0", "node-1"}, "", "s0"),
        ("tor", "eth1", "tor's eth1 (to spine)", {"spine"}, "spine", "s1"),
        ("spine", "eth1", "spine's eth1", set(), "", "s2"),
    ],
)
def test_a_routers_interface_breaks_only_its_link(
    name: str, nic: str, label: str, peers: set[str], peer: str, segment: str
) -> None:
    (found,) = failed_interfaces(routed_cluster(RACK, {name: {nic: {"up": False}}}))
    assert found.finding.cause == f"{label} is down, so no packet passes that link."
    assert (found.peers, found.finding.peer, found.segment) == (peers, peer, segment)
    assert found.breaks == (Breaks.EVERYTHING if peers else Breaks.NOTHING)


def test_only_a_node_with_one_link_besides_the_management_network_is_isolated() -> None:
    links = ["node-0 tor-0", "node-1 tor-0", "node-1 tor-1"]
    nics = (interface("10.0.0.1/24", segment="s0"), interface("1.1.1.1/24", "mgmt0", MANAGEMENT))
    network = routed_topology(links, **{"node-0": {"interfaces": nics}})
    down = {"eth0": {"up": False}, "mgmt0": {"up": False}}
    states = {"node-0": down, "node-1": {"eth0": {"up": False}}, "tor-1": {"eth0": {"up": False}}}
    found = [*failed_interfaces(routed_cluster(network, states))]
    assert causes_of(found) == [
        "node-0's eth0 is down, so node-0 reaches no other machine.",
        "node-1's eth0 (to tor-0) is down, so no packet passes that link.",
        "tor-1's eth0 (to node-1) is down, so no packet passes that link.",
    ]
    assert (found[0].peers, found[0].segment) == (frozenset(), "")


def test_the_management_interface_counts_if_it_is_the_only_one() -> None:
    root = {"devices": [device("eth0", "172.18.0.2/24", up=False)]}
    (found,) = failed_interfaces(cluster(node("controlplane", root=root), topology=RACK))
    assert found.finding.problem == "controlplane's eth0 is down"


def test_both_ends_of_a_link_without_a_carrier_are_one_finding() -> None:
    states = {"tor": {"eth1": {"carrier": False}}, "spine": {"eth0": {"carrier": False}}}
    (found,) = lost_carriers(routed_cluster(RACK, states), [])
    assert facts(found) == {
        "kind": "no-carrier",
        "depth": Depth.LINK,
        "cause": "tor's eth1 (to spine) has no carrier, so no packet passes that link.",
        "remedy": "Check that the other end of the link runs and is up: podwire status",
        "effects": ["spine's eth0 has no carrier."],
        "node": "tor",
        "peer": "spine",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"tor"},
        "peers": {"spine"},
        "segment": "s1",
    }
    down = routed_cluster(RACK, {"tor": {"eth1": {"carrier": False, "up": False}}})
    assert lost_carriers(down, []) == []


@pytest.mark.parametrize(
    ("nodes", "fields", "explains"),
    [
        ("spine", {"depth": Depth.MACHINE}, True),
        ("spine", {"segment": "s1"}, True),
        ("spine", {"segment": "s2"}, False),
        ("spine", {"depth": Depth.FIREWALL}, False),
        ("spine", {"breaks": Breaks.NOTHING}, False),
        ("node-0", {}, False),
    ],
)
def test_only_a_physical_fault_on_the_link_explains_a_lost_carrier(
    nodes: str, fields: dict[str, Any], explains: bool
) -> None:
    root = obstacle(nodes, **fields)
    rest = lost_carriers(routed_cluster(RACK, {"tor": {"eth1": {"carrier": False}}}), [root])
    assert root.finding.effects == (("tor's eth1 has no carrier.",) if explains else ())
    assert len(rest) == (0 if explains else 1)
