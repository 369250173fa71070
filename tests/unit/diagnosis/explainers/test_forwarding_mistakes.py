"""The path of a lost packet shows the mistake of any routing protocol, or the graph's limit."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.datapath.hops import Hop, first_cycle, hops_of
from podwire.diagnosis.core.explainers.forwarding_mistakes import explain_forwarding
from podwire.diagnosis.core.explainers.graph_losses import explain_in_graph
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.net.graphs.graph import Graph
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import GATEWAY_IP, route
from tests.support.diagnosis.histories import command, effect, history, removed
from tests.support.diagnosis.packets import (
    CLIENT,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    REPLY,
    REQUEST,
    TO_NODE_0,
    TO_SERVICE,
    VXLAN,
    WEB,
    WEB_IP,
    as_reply,
    attempt,
    changed,
    cut_between_nodes,
    drop,
    exchange,
    filtered,
    header,
    lost,
    rule,
    scene,
    step,
    unresolved,
)

NODES = ("node-0", "node-1", "node-2")
NODE_2_IP = build.node_ip("node-2")
UNUSED_IP = "172.18.0.99"
SUBNET = "10.244.1.0/24"
TARGET = f"{WEB_IP} on node-1"


def linked(*links, one_way=()):
    graph = Graph(len(NODES), frozenset(links), frozenset(one_way), names=NODES)
    return build.topology(*NODES, graph=graph)


MESH = linked((0, 1), (0, 2), (1, 2))
THROUGH_NODE_2 = linked((0, 2), (1, 2))
ONE_WAY = linked((0, 2), (1, 2), one_way=[(0, 1)])
PARTITIONED = linked((0, 2))
CUT_BEHIND_NODE_2 = "node-2", {"links": [build.impaired_link("node-1")]}
NO_ROUTE = drop(NODE_0, "no_route")


def hop(place, via, prefix=SUBNET, **fields):
    return step(place, "route", route=route(prefix, via), **fields)


def explain(steps, *changes, explainer=explain_forwarding, **fields):
    return explainer(attempt(lost(*TO_NODE_0, *steps)), scene(*changes, **fields))


def test_a_hop_has_the_nodes_route_for_the_packet_and_not_a_pods_or_a_tunnels():
    steps = [
        hop(NODE_0, NODE_1_IP),
        hop(NODE_0, GATEWAY_IP, outer=VXLAN),
        step(NODE_0, "transmit"),
        hop(("router", "root"), NODE_1_IP),
        hop(WEB, ""),
    ]
    assert hops_of(steps, NODES) == [("node-0", route(SUBNET, NODE_1_IP)), ("node-1", None)]


def test_a_loop_begins_at_a_node_that_has_routed_the_packet():
    a, b, c = (Hop(name, route(SUBNET)) for name in "abc")
    assert first_cycle([a, b, c, b, c]) == [b, c]
    assert not first_cycle([Hop("a", None), b, a])


# Loops

LOOP = [hop(NODE_0, NODE_2_IP), hop(NODE_2, NODE_0_IP), drop(NODE_0, "ttl_expired")]


def test_a_loop_is_named_with_its_routes_wherever_the_packet_enters_it():
    finding = explain(LOOP)
    assert (finding.kind, finding.node) == ("routing-loop", "node-0")
    assert finding.cause == (
        f"Packets for {TARGET} are in the routing loop node-0 → node-2 → node-0: "
        f"node-0 has '{SUBNET} via {NODE_2_IP} dev eth0', "
        f"node-2 has '{SUBNET} via {NODE_0_IP} dev eth0'."
    )
    assert "agree on a path, such as node-0 → node-1" in finding.remedy
    assert finding.remedy.endswith("podwire exec node-0 -- ip route")
    assert explain([LOOP[1], LOOP[0], drop(NODE_2, "ttl_expired")]) == finding


def test_routes_that_loop_for_an_unreachable_node_must_be_withdrawn():
    assert "withdraw the routes to node-1" in explain(LOOP, topology=PARTITIONED).remedy


def test_only_a_failed_daemon_within_a_loop_is_its_cause():
    stopped = {"daemon_faults": [build.daemon_fault("bird")]}
    finding = explain(LOOP, ("node-2", stopped))
    assert (finding.kind, finding.is_note) == ("daemon-stopped", False)
    assert f"; packets for {TARGET} are in the routing loop" in finding.cause
    assert explain(LOOP, ("node-1", stopped)).kind == "routing-loop"
    assert explain(LOOP, cut_between_nodes()).kind == "routing-loop"


def test_a_packet_may_return_to_a_node_after_its_translation():
    steps = [hop(NODE_0, NODE_2_IP, header=TO_SERVICE), hop(NODE_2, NODE_0_IP), NO_ROUTE]
    assert explain(steps).kind == "route-missing"


# Missing routes


@pytest.mark.parametrize(
    ("steps", "problem"),
    [
        ([NO_ROUTE], f"node-0 has no route to {TARGET}"),
        (
            [drop(NODE_0, "blackhole")],
            f"node-0 has no route to {TARGET} except one that discards packets (blackhole)",
        ),
        (
            [hop(NODE_0, GATEWAY_IP, "0.0.0.0/0")],
            f"node-0 has no route to {TARGET}, and uses 'default via 172.18.0.1 dev eth0' instead",
        ),
        (
            [hop(NODE_0, NODE_2_IP), drop(NODE_2, "no_route")],
            f"node-2, a relay on the path node-0 → node-2, has no route to {TARGET}",
        ),
    ],
)
def test_the_last_node_lacks_a_route(steps, problem):
    finding = explain(steps)
    assert (finding.kind, finding.problem) == ("route-missing", problem)
    assert "for example through node-1" in finding.remedy


def test_a_missing_route_for_the_reply_says_that_the_request_arrives():
    assert explain([*REQUEST, *as_reply(drop(NODE_1, "no_route"))]).cause == (
        "The request arrives, but its reply does not: node-1 has no route to 10.244.0.5 on node-0."
    )


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([], id="not routed yet"),
        pytest.param([drop(CLIENT, "no_route")], id="in a pod"),
        pytest.param([drop(NODE_1, "no_route")], id="on the target's node"),
        pytest.param(changed([NO_ROUTE], outer=VXLAN), id="of the tunnel"),
        pytest.param(changed([NO_ROUTE], header=header(dst=NODE_1_IP)), id="to a node"),
        pytest.param(changed(LOOP, header=header(dst="10.244.9.9")), id="to an unused address"),
        pytest.param([hop(NODE_0, NODE_1_IP, "0.0.0.0/0")], id="default route through a node"),
        pytest.param([hop(NODE_0, NODE_1_IP), unresolved()], id="silent neighbor"),
        pytest.param([hop(NODE_0, UNUSED_IP), unresolved()], id="silent end of a tunnel"),
        pytest.param([hop(NODE_0, ""), unresolved(NODE_0, WEB_IP, mac="mac")], id="bridged"),
    ],
)
def test_other_losses_are_no_mistake_of_the_protocol(steps):
    assert explain(steps) is None


def test_an_unsent_packet_hides_no_later_loss():
    failed = attempt(lost(result="not-sent"), lost(NO_ROUTE))
    assert explain_forwarding(failed, scene()).kind == "route-missing"
    assert explain_in_graph(failed, scene(topology=PARTITIONED)).kind == "no-link"


def test_a_route_is_rightly_missing_while_no_path_works():
    finding = explain([NO_ROUTE], CUT_BEHIND_NODE_2, topology=THROUGH_NODE_2)
    assert finding.kind == "link-cut"
    assert finding.cause.endswith(f"; node-0 has no route to {TARGET}.")
    assert explain([NO_ROUTE], topology=PARTITIONED) is None


def test_a_network_need_not_relay_around_a_cut():
    finding = explain([NO_ROUTE], cut_between_nodes())
    assert finding.kind == "link-cut"
    assert finding.cause.endswith("although node-0 → node-2 → node-1 works.")


DELETION = command("del", 20, effect("route", SUBNET, before=SUBNET))


@pytest.mark.parametrize(
    ("commands", "is_undone"),
    [
        ([DELETION], True),
        ([DELETION, command("add", 5, effect("route", "10.9.0.0/16", after="other"))], True),
        ([DELETION, command("add", 5, effect("ip-rule", SUBNET, after="rule"))], True),
        ([DELETION, command("add", 5, effect("route", SUBNET, after="newer"))], False),
        ([DELETION | {"undo": []}], False),
        (removed("route", SUBNET, "a user's"), False),
    ],
)
def test_the_protocol_is_not_blamed_for_a_route_that_a_user_has_deleted(commands, is_undone):
    remedy = explain([NO_ROUTE], history("node-0", *commands)).remedy
    assert remedy.endswith("undo del" if is_undone else "ip route")


# Wrong next hops


@pytest.mark.parametrize(
    ("via", "topology", "flaw", "advice"),
    [
        (NODE_0_IP, MESH, "that next hop is node-0 itself", "such as node-1"),
        (NODE_1_IP, THROUGH_NODE_2, "node-1 is not its neighbor", "such as node-2"),
        (NODE_1_IP, PARTITIONED, "node-1 is not its neighbor", "withdraw the route"),
        (NODE_1_IP, ONE_WAY, "node-1 has no link back", "such as node-2"),
        (GATEWAY_IP, MESH, "gateway is not a node", "such as node-1"),
        (UNUSED_IP, MESH, f"no machine has the address {UNUSED_IP}", "such as node-1"),
        ("", MESH, "no next hop, and nothing on eth0 responds", "such as node-1"),
    ],
)
def test_a_next_hop_that_cannot_work_is_named(via, topology, flaw, advice):
    finding = explain([hop(NODE_0, via), unresolved(NODE_0, via or WEB_IP)], topology=topology)
    assert finding.kind == "wrong-next-hop"
    assert finding.cause.startswith(f"node-0 sends packets for {TARGET} by '{SUBNET} ")
    assert flaw in finding.cause
    assert advice in finding.remedy


def test_a_route_over_a_cut_link_should_take_the_detour_if_there_is_one():
    steps = [hop(NODE_0, NODE_1_IP), unresolved()]
    finding = explain(steps, cut_between_nodes())
    assert finding.kind == "link-cut"
    assert finding.cause.endswith("to node-1, although node-0 → node-2 → node-1 works.")
    assert "still uses the next hop node-1" in finding.effects[-1]
    assert "route around" in finding.remedy
    assert "route around" not in explain(steps, cut_between_nodes(), CUT_BEHIND_NODE_2).remedy


def test_a_route_is_not_blamed_for_using_a_fault_that_did_not_lose_the_packet():
    chosen = hop(NODE_0, NODE_1_IP)
    assert explain([chosen, filtered(NODE_0, rule())], cut_between_nodes()) is None
    assert explain([chosen], ("node-1", {"daemon_faults": [build.daemon_fault("bird")]})) is None
    assert explain([hop(NODE_0, ""), unresolved(NODE_0, WEB_IP)], cut_between_nodes()) is None


# Asymmetric paths

INVALID = rule(text="-m conntrack --ctstate INVALID -j DROP")
BY_RP_FILTER = drop(NODE_1, "martian", origin="rp-filter", device="tunl0")


def test_rp_filter_needs_a_route_back_through_the_same_device():
    finding = explain([BY_RP_FILTER])
    assert (finding.kind, finding.node) == ("asymmetric-path", "node-1")
    assert "node-1 receives packets from 10.244.0.5 on tunl0" in finding.cause


def test_a_relay_drops_the_reply_to_a_request_that_it_has_not_seen():
    finding = explain([*REQUEST, *as_reply(step(WEB, "sent"), filtered(NODE_2, INVALID))])
    assert (finding.kind, finding.node) == ("asymmetric-path", "node-2")
    paths = "reply passes node-1 → node-2, but node-2 has not seen the request (node-0 → node-1)"
    assert paths in finding.cause


def test_the_handshake_with_the_same_server_shows_the_path_of_the_replies():
    other = exchange(*as_reply(step(NODE_2, "sent")), port=81)
    data = lost(*TO_NODE_0, filtered(NODE_2, INVALID), purpose="full-size")
    finding = explain_forwarding(attempt(other, exchange(*REQUEST, *REPLY), data), scene())
    assert "node-2 has not seen the reply (node-1 → node-0)" in finding.cause


@pytest.mark.parametrize(
    "steps",
    [
        [BY_RP_FILTER | {"outer": VXLAN}],
        [BY_RP_FILTER | {"netns": WEB[1]}],
        [BY_RP_FILTER | {"node": "node-0"}],
        [filtered(NODE_1, INVALID)],
        [filtered(NODE_2, rule())],
        [drop(NODE_2, "qdisc_drop")],
        [hop(NODE_2, NODE_1_IP), *as_reply(step(WEB, "sent"), filtered(NODE_2, INVALID))],
    ],
)
def test_similar_drops_are_no_asymmetry(steps):
    assert explain(steps) is None


# The graph

NO_LINK = drop(NODE_0, "link_broken", origin="no-link", note="there is no such link")


def in_graph(last, *changes, topology=THROUGH_NODE_2, network="gossip"):
    return explain([last], *changes, explainer=explain_in_graph, topology=topology, network=network)


def test_the_loss_of_a_link_in_the_graph_is_not_an_injected_fault():
    finding = in_graph(drop(NODE_0, "link_broken", origin="topology", note="the link loses 5%"))
    assert (finding.kind, finding.depth, finding.peer) == ("link-loss", Depth.LINK, "node-1")
    assert finding.cause == "The link loses 5%, so the request is lost at node-0."


@pytest.mark.parametrize("last", [NO_ROUTE, unresolved(), unresolved(NODE_0, GATEWAY_IP, mac="m")])
def test_a_missing_link_is_the_cause_only_if_nothing_could_have_relayed(last):
    assert in_graph(last, network="flannel").problem == (
        "The topology has no two-way link between node-0 and node-1, "
        "and flannel does not relay packets"
    )
    assert "no two-way path" in in_graph(last, topology=PARTITIONED).cause
    assert in_graph(last, CUT_BEHIND_NODE_2).kind == "link-cut"
    assert in_graph(last) is None
    assert in_graph(last, topology=MESH, network="flannel") is None


@pytest.mark.parametrize("last", [filtered(NODE_0, rule()), unresolved(origin="link-fault")])
def test_a_missing_link_does_not_explain_other_drops(last):
    assert in_graph(last, network="flannel") is None


def test_most_networks_do_not_relay_packets_for_the_address_of_a_node():
    assert in_graph(NO_LINK | {"header": header(dst=NODE_1_IP)}).problem == (
        "There is no such link, and packets to a node's own address are not relayed"
    )


def test_a_route_over_a_missing_link_is_wrong():
    finding = in_graph(NO_LINK)
    assert (finding.kind, finding.depth) == ("wrong-next-hop", Depth.KERNEL)
    assert finding.remedy.endswith(f"podwire exec node-0 -- ip route get {WEB_IP}")
