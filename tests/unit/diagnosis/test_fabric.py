"""Paths through routers, and which obstacles lie between two machines."""

from __future__ import annotations

import itertools
from dataclasses import replace
from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.obstacles.fabric import Crossing, Fabric
from podwire.diagnosis.core.obstacles.survey import obstacles, survey
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.topology import Machine
from tests.support.diagnosis.evidence import cluster, route, session
from tests.support.diagnosis.obstacles import obstacle, routed_cluster, routed_topology

# Two racks, which each of two spines connects.
UPLINKS = ["tor-0 spine-0", "tor-0 spine-1", "tor-1 spine-0", "tor-1 spine-1"]
LINKS = ["node-0 node-1 tor-0", "node-2 tor-1", *UPLINKS]
RACKS = routed_topology(LINKS)
# The route of tor-0 through spine-0.
VIA_SPINE = route("10.1.0.0/24", via="10.2.0.2", device="eth1", protocol="bird")
SESSION = {"depth": Depth.SESSION, "breaks": Breaks.ROUTES}
REMAINING = "traffic takes the remaining paths, with less capacity and redundancy"


def fabric_with(*found: Obstacle, routes: Any = (), network: Any = RACKS, **fields: Any) -> Fabric:
    fabric = Fabric(routed_cluster(network, {"tor-0": {"root": {"routes": routes}}}, **fields))
    fabric.add(found)
    return fabric


def test_a_path_has_the_fewest_links_and_passes_only_routers() -> None:
    fabric = fabric_with(obstacle("spine-0"))
    assert fabric.path("node-0", "node-1") == [Crossing("node-0", "node-1", "s0")]
    assert fabric.path("node-0", "node-2") == [
        Crossing("node-0", "tor-0", "s0"),
        Crossing("tor-0", "spine-0", "s2"),
        Crossing("spine-0", "tor-1", "s4"),
        Crossing("tor-1", "node-2", "s1"),
    ]
    assert fabric.path("node-0", "controlplane") == fabric.path("unknown", "node-0") == []
    chain = routed_topology(["node-0 node-1", "node-1 tor-0", "tor-0 node-2"])
    assert fabric_with(network=chain).path("node-0", "node-2") == []


def test_only_a_machine_on_the_link_is_a_neighbor() -> None:
    fabric = fabric_with(network=replace(RACKS, floating=((parse_ip("10.0.0.99"), "node-1"),)))
    nic = fabric.nic("tor-0", "eth0")
    addresses = ("10.0.0.1", "10.0.0.99", "10.0.0.50", "10.1.0.1")
    assert [fabric.neighbour(nic, parse_ip(ip)) for ip in addresses] == ["node-0", "node-1", "", ""]
    assert fabric.via(Crossing("spine-0", "tor-0", "s2")) == "10.2.0.1"
    assert fabric.nic("tor-0", "eth9") is fabric.nic("controlplane", "eth0") is None


def test_a_lookup_takes_the_first_longest_prefix_of_the_main_table() -> None:
    specific = route("10.1.0.0/24", via="first")
    routes = [route("10.0.0.0/8"), route("10.1.0.1/32", table="7"), specific, route("10.1.0.0/24")]
    fabric = fabric_with(routes=routes)
    assert fabric.lookup("tor-0", parse_ip("10.1.0.1")) == specific
    assert fabric.lookup("tor-0", parse_ip("10.2.0.1")) == routes[0]
    assert fabric.lookup("tor-0", parse_ip("8.8.8.8")) is fabric.lookup("gone", 1) is None


def test_a_cut_set_separates_two_racks_and_has_no_spare_obstacle() -> None:
    def is_cut(links: Any) -> bool:
        return all(any(spine in link for link in links) for spine in ("spine-0", "spine-1"))

    for count in range(len(UPLINKS) + 1):
        for failed in itertools.combinations(UPLINKS, count):
            fabric = fabric_with(*(obstacle(*link.split(), problem=link) for link in failed))
            cut = [each.finding.problem for each in fabric.cut_set("node-0", "node-2")]
            assert (is_cut(cut), len(cut)) == ((True, 2) if is_cut(failed) else (False, 0))
            assert fabric.cut_set("node-0", "node-1") == []


def test_a_cut_set_prefers_fundamental_obstacles_and_follows_new_ones() -> None:
    fabric = fabric_with()
    assert fabric.cut_set("node-0", "node-2") == []
    machine, daemon = obstacle("tor-1", depth=Depth.MACHINE), obstacle("tor-0", **SESSION)
    fabric.add([machine, daemon])
    assert fabric.cut_set("node-0", "node-2") == [machine]


def test_kernel_state_and_harmless_obstacles_cut_no_path() -> None:
    kernel = obstacle("tor-0", depth=Depth.KERNEL)
    assert fabric_with(kernel, obstacle("tor-0", breaks=Breaks.SERVICES)).obstacles == []
    assert kernel.lies_between is None
    assert fabric_with(kernel, obstacle("tor-1")).cut_set("node-0", "node-2") != []


def test_a_nodes_own_session_matters_only_for_routes() -> None:
    own = obstacle("node-0", "tor-0", **SESSION)
    fabric = fabric_with(own)
    assert fabric.cut_set("node-0", "node-2") == []
    assert fabric.cut_set("node-0", "node-2", needs_sessions=True) == [own]
    assert own.separates("node-0", "node-2")
    between_routers = obstacle("tor-0", "spine-0 spine-1", **SESSION)
    assert fabric_with(between_routers).cut_set("node-0", "node-2") == [between_routers]


@pytest.mark.parametrize(
    ("found", "blocks"),
    [
        (obstacle("spine-0"), True),
        (obstacle("spine-0", segment="s2"), True),
        (obstacle("spine-0", segment="s4"), False),
        (obstacle("spine-1"), False),
        (obstacle("spine-0", depth=Depth.FIREWALL), False),
        (obstacle("spine-0", breaks=Breaks.ROUTES), False),
    ],
)
def test_only_a_physical_fault_on_a_link_loses_all_its_packets(
    found: Obstacle, blocks: bool
) -> None:
    crossing = Crossing("tor-0", "spine-0", "s2")
    assert fabric_with(found).blocking(crossing) is (found if blocks else None)


@pytest.mark.parametrize(
    ("found", "is_on_paths"),
    [
        (obstacle("tor-0"), True),
        (obstacle("node-0", "tor-0"), True),
        (obstacle("node-0", segment="s0"), True),
        (obstacle("node-0"), False),
        (obstacle("node-0", "tor-1"), False),
    ],
)
def test_only_a_fault_of_a_router_or_of_one_link_lies_on_paths(
    found: Obstacle, is_on_paths: bool
) -> None:
    fabric_with(found)
    assert (found.lies_between is not None) == is_on_paths


def test_a_redundant_router_separates_machines_only_while_their_packets_enter_it() -> None:
    failed = obstacle("spine-0")
    fabric_with(failed, obstacle("node-2", "tor-1"))
    assert not failed.separates("node-0", "node-2")
    fabric_with(failed, routes=[VIA_SPINE])
    assert failed.separates("node-0", "node-2")
    assert not failed.separates("node-0", "node-1")
    firewall = obstacle("spine-0", breaks=Breaks.NOTHING, filters_transit=True)
    partly_off_path = obstacle("spine-0 tor-0", breaks=Breaks.NOTHING, filters_transit=True)
    of_nodes = obstacle("node-1", breaks=Breaks.NOTHING, filters_transit=True, segment="s0")
    fabric_with(firewall, partly_off_path, of_nodes)
    assert firewall.separates("node-0", "node-2")
    assert not partly_off_path.lies_between(("node-0", "tor-0"))
    assert not of_nodes.separates("node-0", "node-2")


def test_a_server_is_behind_routers_only_if_it_runs_on_a_node() -> None:
    etcd = Machine("etcd", "server", (), runs_on="node-2")
    failed = obstacle("tor-0")
    fabric_with(failed, network=replace(RACKS, machines=(*RACKS.machines, etcd)))
    assert failed.separates("node-0", "etcd")
    for outside in ("controlplane", "10.9.9.9"):
        assert not failed.separates("node-0", outside)
        assert not failed.separates(outside, "node-0")
    transit = obstacle("spine-0", filters_transit=True)
    fabric_with(transit)
    assert not transit.separates("controlplane", "10.9.9.9")


def consequence(found: Obstacle, *others: Obstacle, **fields: Any) -> str:
    fabric_with(found, *others, **fields).state_consequences()
    return found.finding.consequence


def test_a_fault_without_a_second_path_names_the_machines_that_it_separates() -> None:
    assert consequence(obstacle("tor-1")) == "node-0 and node-1 cannot reach node-2"
    assert consequence(obstacle("node-1", "tor-0")) == "node-1 cannot reach node-2"
    assert consequence(obstacle("tor-1"), silent={"node-1": ""}) == "node-0 cannot reach node-2"
    starting = routed_topology(LINKS, **{"node-0": {"state": "starting"}})
    assert consequence(obstacle("tor-1"), network=starting) == "node-1 cannot reach node-2"


def test_a_fault_with_a_second_path_loses_only_what_routes_still_send_there() -> None:
    assert consequence(obstacle("spine-0")) == REMAINING
    assert consequence(obstacle("spine-0"), routes=[VIA_SPINE]) == (
        "the flows that hash to it are lost until BGP's hold time ends"
    )
    assert consequence(obstacle("spine-0"), routes=[VIA_SPINE | {"protocol": "static"}]) == (
        "the flows that static routes still send there are lost"
    )
    elsewhere = [
        VIA_SPINE | {"via": "10.3.0.2", "device": "eth2"},
        VIA_SPINE | {"via": ""},
        VIA_SPINE | {"device": "tunl0"},
    ]
    assert consequence(obstacle("spine-0"), routes=elsewhere) == REMAINING
    assert consequence(obstacle("tor-0", "spine-0"), routes=[VIA_SPINE | {"via": "10.2.0.9"}]) == (
        REMAINING
    )


def test_a_route_of_a_node_can_lead_into_a_failed_router() -> None:
    network = routed_topology(["node-0 node-1 tor-0 tor-1", "node-2 tor-0 tor-1"])
    evidence = routed_cluster(network, {"node-1": {"root": {"routes": [route("", "10.0.0.3")]}}})
    responding = {name: state for name, state in evidence.nodes.items() if name != "node-0"}
    fabric, failed = Fabric(replace(evidence, nodes=responding)), obstacle("tor-0")
    fabric.add([failed])
    fabric.state_consequences()
    assert failed.finding.consequence == "the flows that static routes still send there are lost"


def test_other_faults_keep_their_consequence() -> None:
    assert consequence(obstacle("tor-1", **SESSION)) == ""
    assert consequence(obstacle("node-2")) == ""
    assert consequence(obstacle("node-0", "node-1", segment="s0")) == ""
    one_rack = routed_topology(LINKS[:1])
    assert consequence(obstacle("tor-0"), obstacle("node-0"), network=one_rack) == ""
    stub = routed_topology([*LINKS, "spine-0 border"])
    assert consequence(obstacle("spine-0", "border"), network=stub) == ""


def test_a_failed_link_explains_the_carrier_and_the_sessions_behind_it() -> None:
    states = {
        "node-0": {"sessions": [session("node-2", up=False)]},
        "node-2": {"eth0": {"carrier": False}, "sessions": [session("tor-1", up=False)]},
        "tor-1": {"eth0": {"up": False}},
    }
    (found,) = obstacles(routed_cluster(RACKS, states))
    assert found.finding.cause == (
        "tor-1's eth0 (to node-2) is down, so node-0 and node-1 cannot reach node-2."
    )
    assert found.finding.effects == (
        "node-2's eth0 has no carrier.",
        "The BGP session between tor-1 and node-2 is down.",
        "The BGP session between node-0 and node-2 is down.",
    )


def test_a_session_with_a_router_explains_the_sessions_that_need_its_routes() -> None:
    states = {"node-2": {"sessions": [session("tor-1", up=False), session("node-0", up=False)]}}
    (found,) = obstacles(routed_cluster(RACKS, states))
    assert found.finding.effects == ("The BGP session between node-0 and node-2 is down.",)
    assert survey(cluster())[0] is None
