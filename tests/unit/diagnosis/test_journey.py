"""A journey has each step of a request and its reply once, and ends where the packet was lost."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.packets import journey
from podwire.diagnosis.core.packets.journey import Journey, journey_of, relays_of
from tests.support.diagnosis.packets import (
    NODE_0,
    NODE_1,
    NODE_2,
    REPLY,
    REPLY_TO_NODE_1,
    REQUEST,
    TO_NODE_0,
    TO_NODE_1,
    TO_WIRE,
    VXLAN,
    WEB,
    WEB_IP,
    as_reply,
    drop,
    exchange,
    header,
    lost,
    step,
)

ICMP_ERROR = step(NODE_0, "sent", direction="error")


def steps_of(*steps):
    return list(journey_of(exchange(*steps)).steps)


def test_an_exchange_that_works_has_no_end_and_no_drops():
    retransmitted = exchange(*TO_NODE_0, drop(NODE_0, "link_broken"), *REQUEST, ICMP_ERROR, *REPLY)
    assert journey_of(retransmitted) == Journey((*REQUEST, *REPLY), (ICMP_ERROR,), None)


def test_a_failure_without_steps_has_no_end():
    assert journey_of(lost(ICMP_ERROR, ICMP_ERROR)) == Journey((), (ICMP_ERROR,), None)


def test_a_failed_request_ends_at_its_first_drop():
    first = drop(NODE_0, "no_route")
    failed = lost(*TO_NODE_0, first, ICMP_ERROR, *TO_NODE_1, drop(NODE_1, "martian"))
    assert journey_of(failed) == Journey((*TO_NODE_0, first), (ICMP_ERROR,), first)


def test_the_reset_of_a_closed_port_follows_the_drop():
    closed = drop(WEB, "no_socket")
    found = journey_of(lost(*REQUEST, closed, *REPLY))
    assert found == Journey((*REQUEST, closed, *REPLY), (), closed)
    assert found.going("request") == [*REQUEST, closed]
    assert found.going("reply") == REPLY


def test_nothing_follows_the_drop_of_a_reply():
    (end,) = as_reply(drop(NODE_1, "no_route"))
    failed = lost(*REQUEST, *REPLY_TO_NODE_1, end, step(NODE_2, "receive"), *REPLY)
    assert journey_of(failed) == Journey((*REQUEST, *REPLY_TO_NODE_1, end), (), end)


@pytest.mark.parametrize(
    ("steps", "end"),
    [
        (TO_WIRE, TO_WIRE[-1]),
        ([*REQUEST, *REPLY_TO_NODE_1, step(NODE_2, "receive")], REPLY_TO_NODE_1[-1]),
        (REQUEST, None),
        ([*REQUEST, *REPLY], None),
    ],
)
def test_a_packet_without_a_drop_ends_where_it_was_last_seen_unless_it_arrived(steps, end):
    assert journey_of(lost(*steps)) == Journey((*steps,), (), end)


@pytest.mark.parametrize(
    "difference",
    [
        {"node": "node-1"},
        {"netns": "cni-client"},
        {"event": "transmit"},
        {"device": "eth1"},
        {"detail": "other"},
        {"header": header(ttl=63)},
        {"outer": VXLAN | {"src": "172.18.0.12"}},
        {"outer": VXLAN | {"dst": "172.18.0.12"}},
        {"outer": None},
    ],
)
def test_a_step_that_differs_is_no_retransmission(difference):
    first = step(NODE_0, "receive", outer=VXLAN)
    assert steps_of(first, first | difference) == [first, first | difference]


def test_a_retransmission_may_have_another_time_and_tunnel_port():
    first = step(NODE_0, "receive", outer=VXLAN)
    assert steps_of(first, first | {"at": 1.0, "outer": VXLAN | {"sport": 1}}) == [first]


@pytest.mark.parametrize("event", ["neigh", "queue"])
def test_of_a_neighbor_or_queue_only_a_resolved_address_makes_a_new_step(event):
    waiting = step(NODE_0, event, detail="INCOMPLETE")
    resolved = step(NODE_0, event, detail="REACHABLE", mac="aa")
    steps = [waiting, waiting | {"detail": "FAILED"}, resolved, resolved | {"detail": "STALE"}]
    assert steps_of(*steps) == [waiting, resolved]


@pytest.mark.parametrize("event", ["rule", "conntrack"])
def test_rules_are_kept_only_before_a_new_step(event):
    first, second, third = (step(NODE_0, event, detail=name) for name in "abc")
    route, transmit = step(NODE_0, "route"), step(NODE_0, "transmit")
    kept = steps_of(first, route, second, route, first, transmit, third)
    assert kept == [first, route, first, transmit]


def visit(name, *, arrives=VXLAN, leaves=VXLAN, event="route"):
    place = name, "root"
    return [
        step(place, "receive", outer=arrives),
        step(place, event),
        step(place, "transmit", outer=leaves),
    ]


def test_relays_are_the_inner_nodes_that_take_a_packet_from_tunnel_to_tunnel():
    steps = [
        *visit("sender"),
        *visit("first"),
        *visit("router"),
        *visit("entry", arrives=None),
        *visit("exit", leaves=None),
        *visit("proxy", event="dnat"),
        *visit("second"),
        *visit("receiver"),
    ]
    assert relays_of(steps, {"router"}) == ["first", "second"]


def test_an_address_has_a_port_only_if_its_protocol_has_one():
    assert journey.source_of(header()) == "10.244.0.5:4000"
    assert journey.destination_of(header(dst="fd00::1")) == "[fd00::1]:80"
    assert journey.destination_of(header(dport=0)) == WEB_IP


def test_a_redirect_does_not_hide_the_error_that_ends_a_packet():
    redirect = ICMP_ERROR | {"header": header(flags="redirect")}
    assert journey_of(lost(*TO_NODE_0, redirect, ICMP_ERROR)).errors == (ICMP_ERROR,)
    assert journey_of(exchange(*REQUEST, redirect, *REPLY)).errors == (redirect,)


def test_a_packet_that_only_reaches_the_socket_of_a_tunnel_is_lost_there():
    at_daemon = step(NODE_1, "deliver", outer=VXLAN)
    assert journey_of(lost(*TO_NODE_1, at_daemon)).end == at_daemon
