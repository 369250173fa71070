"""Which packets for the nodes' own addresses take a detour."""

from __future__ import annotations

from podwire.agents.gossip.core.node_routes import NodeHops, NodeRouting

NODES = ("near", "cut", "far")
DETOURS = {"cut": "near", "far": "near"}
RELAYED = {"near": "near", **DETOURS}


def test_without_rerouting_only_a_missing_link_is_bypassed_but_a_relay_follows_all_paths() -> None:
    routing = NodeRouting("own", frozenset({"far"}), has_gaps=True, reroutes=False)
    assert routing.hops(NODES, DETOURS) == NodeHops({"far": "near"}, RELAYED)


def test_by_default_every_detour_is_taken() -> None:
    assert NodeRouting("own").hops(NODES, DETOURS) == NodeHops(DETOURS, RELAYED)


def test_the_traffic_of_a_servers_node_stays_direct_in_both_directions() -> None:
    routing = NodeRouting("own", servers=frozenset({"cut"}))
    assert routing.hops(NODES, DETOURS).own == {"far": "near"}
    assert routing._replace(servers=frozenset({"own"})).hops(NODES, DETOURS) == ({}, RELAYED)


def test_a_next_hop_is_never_routed_into_the_tunnel() -> None:
    hops = NodeRouting("own").hops(NODES, {"far": "cut", "cut": "near"})
    assert hops.own == {"far": "cut"}


def test_a_detour_to_or_through_a_node_that_is_gone_has_no_route() -> None:
    hops = NodeRouting("own").hops(("cut", "far"), {"cut": "near", "near": "far"})
    assert hops == NodeHops({}, {"cut": "cut", "far": "far"})


def test_a_node_needs_routes_only_while_some_node_can_have_a_detour() -> None:
    assert NodeRouting("hub", has_gaps=True).is_needed(is_full_mesh=True)
    assert NodeRouting("own").is_needed(is_full_mesh=False)
    assert not NodeRouting("own").is_needed(is_full_mesh=True)
    assert not NodeRouting("own", reroutes=False).is_needed(is_full_mesh=False)
