"""A ``Loss`` knows what a lost packet depended on."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.datapath.loss import losses_of
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis.evidence import daemon_fault, mismatch, route
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_IP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    REPLY,
    REPLY_TO_NODE_0,
    REPLY_TO_NODE_1,
    REQUEST,
    SERVICE_IP,
    SERVICE_TO_NODE_0,
    TO_NODE_0,
    TO_NODE_1,
    TO_SERVICE,
    TO_WEB,
    TO_WIRE,
    VXLAN,
    WEB,
    WEB_IP,
    as_reply,
    attempt,
    changed,
    cut_between_nodes,
    deviating,
    drop,
    exchange,
    filtered,
    header,
    ingress_policy,
    loss_of,
    lost,
    policy_drop,
    rule,
    scene,
    step,
    unresolved,
)

NOT_SENT = lost(result="not-sent")
NO_ROUTE = lost(*TO_NODE_0, drop(NODE_0, "no_route"))
CLOSED = lost(*REQUEST, drop(WEB, "no_socket"))
FILTERED = lost(*TO_NODE_1, filtered(NODE_1, rule()))
LOST_REPLY = lost(*REQUEST, *REPLY_TO_NODE_1, *as_reply(drop(NODE_1, "no_route")))
UNTRANSLATED = lost(
    *SERVICE_TO_NODE_0, drop(NODE_0, "no_route", header=TO_SERVICE), address=SERVICE_IP
)
CLOSED_TUNNEL = lost(*TO_NODE_1, drop(NODE_1, "no_socket", outer=VXLAN))


def test_losses_are_the_failed_probes_with_a_known_place_and_then_the_retransmitted_ones():
    exchanges = [
        exchange(*TO_WIRE),
        lost(*TO_WIRE, purpose="lookup"),
        lost(*REQUEST, result="unreachable"),
        lost(),
        lost(step(("gone", "root"), "transmit")),
        FILTERED,
        NOT_SENT,
        lost(result="unreachable"),
    ]
    retransmitted = exchange(*NO_ROUTE.steps, *REQUEST, *REPLY)
    losses = losses_of(attempt(*exchanges, losses=(retransmitted,)), scene())
    assert [(str(loss.place), loss.reason) for loss in losses] == [
        ("node-1", "netfilter_drop"),
        ("pod client", "not-sent"),
        ("pod client", "not-sent"),
        ("node-0", "no_route"),
    ]


def test_a_packet_that_was_not_sent_has_only_its_destination():
    loss = loss_of(NOT_SENT)
    assert (loss.end, loss.steps, loss.rule, loss.neighbour) == (None, (), None, None)
    assert (loss.source, loss.address, loss.target, loss.next_hop) == ("", WEB_IP, WEB_IP, "")
    assert (loss.is_reply, loss.addresses) == (False, {WEB_IP})


def test_a_packet_in_a_tunnel_is_routed_by_the_addresses_of_the_tunnel():
    loss = loss_of(lost(*TO_NODE_0, drop(NODE_0, "no_route", outer=VXLAN), address=SERVICE_IP))
    assert (loss.source, loss.address, loss.target) == (NODE_0_IP, NODE_1_IP, WEB_IP)
    assert loss.addresses == {CLIENT_IP, WEB_IP, NODE_0_IP, NODE_1_IP, "10.244.0.1"}


def test_the_steps_stop_at_the_drop_and_the_next_hop_is_the_last_one():
    loss = loss_of(lost(*CLOSED.steps, *REPLY))
    assert (loss.steps, loss.neighbour, loss.next_hop) == (CLOSED.steps, TO_WEB[10], WEB_IP)


@pytest.mark.parametrize(
    ("end", "reason", "fate"),
    [
        (unresolved(), "neigh_failed", "node-0 cannot resolve its next hop 172.18.0.11"),
        (unresolved(mac="aa"), "", "packets are lost at node-0"),
        (step(NODE_0, "transmit", rule=rule()), "", "packets are lost at node-0"),
        (
            drop(NODE_0, "martian", device="cni0"),
            "martian",
            "node-0 rejects the source 10.244.0.5 on cni0 (rp_filter, or a local address)",
        ),
    ],
)
def test_the_last_step_gives_the_reason_and_the_fate(end, reason, fate):
    loss = loss_of(lost(*TO_NODE_0, end))
    assert (loss.reason, loss.fate, loss.rule) == (reason, fate, None)


@pytest.mark.parametrize(
    ("failed", "names"),
    [
        (NOT_SENT, ["pod client", "pod web", "node-0", "node-1"]),
        (CLOSED, ["pod web", "node-1", "node-0", "pod client"]),
        (
            lost(*TO_NODE_0, unresolved(next_hop="172.18.0.12", outer=VXLAN)),
            ["node-0", "pod client", "node-2", "node-1", "pod web"],
        ),
    ],
)
def test_the_places_are_those_passed_from_the_last_one_and_then_those_ahead(failed, names):
    assert list(map(str, loss_of(failed).places)) == names


@pytest.mark.parametrize(
    ("protocol", "kind", "subject", "is_involved"),
    [
        ("bird", "foreign-route", "10.244.1.5/32", True),
        ("bird", "foreign-address", "10.244.1.5/32", True),
        ("bird", "route", "10.244.1.5/32", False),
        ("bird", "foreign-route", "10.244.1.6/32", False),
        ("boot", "foreign-route", "10.244.1.5/32", False),
    ],
)
def test_a_distant_machine_is_involved_if_bgp_has_spread_its_stray_route(
    protocol, kind, subject, is_involved
):
    taken = step(NODE_0, "route", route=route("10.244.1.5/32", protocol=protocol))
    loss = loss_of(lost(*TO_NODE_0, taken), scene(deviating(NODE_2, mismatch(kind, subject))))
    assert ("node-2" in map(str, loss.places)) == is_involved


def test_lookups_are_routes_rules_and_drops_by_the_routing_table():
    lookups = [
        step(NODE_0, "ip-rule"),
        step(NODE_0, "route", outer=VXLAN),
        drop(NODE_0, "blackhole"),
    ]
    loss = loss_of(lost(*TO_NODE_0, *lookups))
    expected = list(zip(lookups, [WEB_IP, NODE_1_IP, WEB_IP], strict=True))
    assert list(loss.lookups_at(loss.place)) == expected


@pytest.mark.parametrize(
    ("failed", "where", "devices"),
    [
        (NO_ROUTE, CLIENT, {"eth0"}),
        (NO_ROUTE, NODE_0, {"veth-client", "cni0"}),
        (NO_ROUTE, NODE_1, {"eth0", "cni0", "veth-web"}),
        (NO_ROUTE, NODE_2, {"eth0"}),
        (NOT_SENT, NODE_0, {"veth-client", "cni0"}),
        (lost(step(NODE_2, "route", device="a", in_device="b")), NODE_2, {"a", "b"}),
        (lost(step(NODE_2, "sent", header=header(src="10.244.2.1"))), NODE_2, {"cni0"}),
        (lost(step(NODE_2, "encap", outer=VXLAN)), NODE_2, {"flannel.1"}),
    ],
)
def test_the_devices_are_those_that_the_packet_passed_or_would_pass(failed, where, devices):
    # The indexes of devices on different machines have nothing to do with each other.
    evidence = scene((NODE_2, "veth-other", {"index": 6}), (NODE_0, "eth0", {"peer_index": 5}))
    assert loss_of(failed, evidence).devices_at(place_at(evidence, *where)) - {""} == devices


@pytest.mark.parametrize(
    ("steps", "address", "since", "has_reached"),
    [
        (TO_WIRE, WEB_IP, 5, False),
        (TO_NODE_1, WEB_IP, 5, True),
        (TO_WEB[:-1], WEB_IP, 9, False),
        (TO_WEB, WEB_IP, 9, True),
        (TO_WEB, CLIENT_IP, 5, False),
        (TO_WEB, CLIENT_IP, 9, False),
        (TO_WEB, "10.9.9.9", 5, False),
    ],
)
def test_a_route_has_worked_if_the_packet_got_to_the_next_machine_or_the_local_pod(
    steps, address, since, has_reached
):
    assert loss_of(lost(*steps)).has_reached(address, steps[since]) == has_reached


@pytest.mark.parametrize(
    ("failed", "properties"),
    [
        (NO_ROUTE, {"is_in_transit"}),
        (NOT_SENT, {"is_in_transit"}),
        (CLOSED, set()),
        (CLOSED_TUNNEL, {"is_in_transit"}),
        (FILTERED, {"depends_on_rules"}),
        (lost(*TO_NODE_0, drop(NODE_0, "martian")), {"is_in_transit", "depends_on_rules"}),
        (lost(*TO_NODE_0, drop(NODE_0, "not_forwarding")), {"is_in_transit", "depends_on_rules"}),
        (LOST_REPLY, {"is_in_transit", "is_reply", "depends_on_rules"}),
        (UNTRANSLATED, {"is_in_transit", "is_untranslated", "depends_on_rules"}),
        (
            lost(*NO_ROUTE.steps, port=30080),
            {"is_in_transit", "is_untranslated", "depends_on_rules"},
        ),
        (lost(*NO_ROUTE.steps, port=30080, address=NODE_0_IP), {"is_in_transit"}),
        (
            lost(*LOST_REPLY.steps, port=30080, address=CLIENT_IP),
            {"is_in_transit", "is_reply", "depends_on_rules"},
        ),
    ],
)
def test_a_loss_is_classified_by_its_end(failed, properties):
    loss = loss_of(failed)
    names = "is_in_transit", "is_reply", "is_untranslated", "depends_on_rules"
    assert {name for name in names if getattr(loss, name)} == properties


def at_node_1(end):
    return lost(*TO_NODE_1, end)


@pytest.mark.parametrize(
    ("failed", "is_intended"),
    [
        (NOT_SENT, False),
        (NO_ROUTE, False),
        (at_node_1(drop(NODE_1, "martian", origin="rp-filter")), False),
        (at_node_1(drop(NODE_1, "other", origin="link-fault")), True),
        (at_node_1(drop(NODE_1, "conntrack_full")), True),
        (at_node_1(filtered(NODE_1, rule("REJECT", owner="kube-proxy"))), True),
        (at_node_1(filtered(NODE_1, rule("DROP", owner="kube-proxy"))), False),
        (at_node_1(filtered(NODE_1, rule("REJECT", owner="daemon"))), False),
        (CLOSED, True),
        (at_node_1(drop(NODE_1, "no_socket")), False),
        (lost(*REQUEST, drop(WEB, "martian")), False),
        (lost(*REQUEST, drop(WEB, "no_socket", outer=VXLAN)), False),
        (lost(*CLOSED.steps, port=30080), False),
        (lost(*REQUEST, *REPLY, *as_reply(drop(CLIENT, "no_socket"))), False),
    ],
)
def test_faults_closed_ports_and_services_without_endpoints_need_no_deviation(failed, is_intended):
    assert loss_of(failed).is_intended == is_intended


def test_a_packet_for_a_silent_machine_needs_no_deviation():
    assert loss_of(NO_ROUTE, scene(silent={"node-1": "hangs"})).is_intended


@pytest.mark.parametrize(
    ("allowed", "is_intended"), [("10.9.0.0/16", True), (CLIENT_IP, False), (NODE_0_IP, False)]
)
def test_a_policy_drop_is_intended_if_the_source_is_denied_before_and_after_nat(
    allowed, is_intended
):
    cidr = allowed if "/" in allowed else f"{allowed}/32"
    evidence = scene(objects=(ingress_policy(cidr),), network="flannel")
    masqueraded = changed([*TO_NODE_1[1:], policy_drop()], header=header(src=NODE_0_IP))
    assert loss_of(lost(TO_NODE_1[0], *masqueraded), evidence).is_intended == is_intended


@pytest.mark.parametrize(
    ("failed", "is_explained"),
    [
        (lost(*TO_WIRE), True),
        (lost(*TO_NODE_1), True),
        (lost(*REQUEST, *REPLY_TO_NODE_0), True),
        (LOST_REPLY, True),
        (lost(*TO_NODE_1[-1:]), False),
        (lost(step(NODE_2, "sent")), False),
        (lost(*changed(TO_WIRE, header=header(dst="10.9.9.9"))), False),
        (NOT_SENT, False),
    ],
)
def test_a_cut_link_is_the_obstacle_of_the_packets_between_its_ends(failed, is_explained):
    loss = loss_of(failed, scene(cut_between_nodes()))
    kind = loss.obstacle.kind if loss.obstacle else None
    assert kind == (FindingKind.LINK_CUT if is_explained else None)
    assert loss.has_obstacle == is_explained


def test_a_failed_routing_daemon_is_no_obstacle_for_a_packet_that_has_crossed():
    evidence = scene(("node-0", {"daemon_faults": [daemon_fault("flanneld")]}))
    assert loss_of(lost(*TO_WIRE), evidence).obstacle.kind == FindingKind.DAEMON_STOPPED
    assert loss_of(lost(*TO_NODE_1), evidence).obstacle is None


def test_a_small_mtu_is_always_a_better_explanation_than_a_suspicion():
    assert loss_of(lost(*TO_NODE_0, drop(NODE_0, "too_big"))).has_obstacle


@pytest.mark.parametrize(("failed", "node"), [(FILTERED, "node-1"), (UNTRANSLATED, "node-0")])
def test_only_a_failed_daemon_on_that_node_explains_wrong_rules(failed, node):
    stopped = {"daemon_faults": [daemon_fault("kube-proxy")]}
    assert loss_of(failed, scene((node, stopped), cut_between_nodes())).has_obstacle
    assert not loss_of(failed, scene(("node-2", stopped), cut_between_nodes())).has_obstacle


def test_a_packet_whose_ttl_expires_has_looped_only_if_it_returned_to_a_machine():
    hops = [step(NODE_0, "route"), step(NODE_1, "route")]
    assert loss_of(lost(*hops, drop(NODE_1, "ttl_expired"))).fate == "packets are lost at node-1"
    looped = loss_of(lost(*hops, drop(NODE_0, "ttl_expired")))
    assert looped.fate == "packets loop between node-0 and node-1"
