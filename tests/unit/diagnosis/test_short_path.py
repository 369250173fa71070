"""The short path has one stage for each step that matters, and ends where the attempt fails."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.model.attempt import Client, Destination, Lookup
from podwire.diagnosis.core.output.path import short_path
from podwire.emulator.kube.gateway.tracing import Decision
from tests.support.diagnosis.evidence import route
from tests.support.diagnosis.packets import (
    CLIENT,
    IN_CLIENT,
    IPIP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_2,
    POD_NAMES,
    REPLY,
    REPLY_TO_NODE_0,
    REQUEST,
    SERVICE_IP,
    SERVICE_TO_NODE_0,
    SYN_ACK,
    TO_NODE_0,
    TO_NODE_1,
    TO_SERVICE,
    TO_WIRE,
    VXLAN,
    WEB,
    as_reply,
    attempt,
    changed,
    drop,
    exchange,
    filtered,
    header,
    lost,
    rule,
    step,
    unresolved,
)

ROUTER = ("r1", "root")
SEND = "send: TCP SYN 10.244.0.5:4000 → 10.244.1.5:80"
ROUTE = "route: 10.244.1.0/24 via 172.18.0.11 dev eth0"
WIRE = "wire: node-0 → node-1 as 10.244.0.5 → 10.244.1.5"
DELIVERED = [
    SEND,
    ROUTE,
    WIRE,
    "delivery: arrives at 10.244.1.5:80 through veth-web",
    "reply: TCP SYN-ACK returns from 10.244.1.5:80 (node-1 → node-0)",
]
WORKS = exchange(*REQUEST, *REPLY)
PROXY = Client("proxy", "node-2", "10.244.2.5", "proxy")
HOPS = [{"via": "10.0.0.1", "device": "eth1"}, {"via": "10.0.0.2", "device": "eth1"}]


def stages(*exchanges, **fields):
    return short_path(attempt(*exchanges, **{"routers": frozenset(["r1"])} | fields), POD_NAMES)


def lines(*exchanges, **fields):
    """Return "kind: summary" for each stage, after a "✗" where the attempt failed."""
    result = []
    for stage in stages(*exchanges, **fields):
        mark = "✗ " if stage["dropped"] else ""
        result.append(f"{mark}{stage['kind']}: {stage['summary']}")
    return result


def after_send(*steps):
    """Return the lines for steps that follow the arrival at node-0."""
    return lines(exchange(*TO_NODE_0, *steps))[1:]


def test_a_connection_across_two_nodes_has_five_stages_that_share_out_its_steps():
    assert lines(WORKS) == DELIVERED
    found = stages(WORKS)
    assert [stage["steps"] for stage in found] == [
        REQUEST[:1],
        REQUEST[1:6],
        REQUEST[6:9],
        REQUEST[9:],
        REPLY,
    ]
    assert [(stage["node"], stage["pod"], stage["machines"]) for stage in found] == [
        ("node-0", "client", ["node-0"]),
        ("node-0", "", ["node-0"]),
        ("node-1", "", ["node-0", "node-1"]),
        ("node-1", "web", ["node-1"]),
        ("node-0", "client", ["node-1", "node-0"]),
    ]
    routes = [None, REQUEST[5]["route"], None, REQUEST[9]["route"], None]
    assert [stage["route"] for stage in found] == routes
    assert {stage["delay_s"] for stage in found} == {0}


def test_routine_steps_at_the_end_belong_to_the_last_stage():
    assert stages(exchange(*TO_WIRE))[-1]["steps"] == TO_WIRE[1:]


def test_a_translation_has_its_rule_and_the_headers_before_and_after():
    dnat = rule("DNAT", owner="kube-proxy", comment="default/web")
    jump = step(NODE_0, "rule", rule=rule("KUBE-SERVICES"), header=TO_SERVICE)
    matched = step(NODE_0, "rule", rule=dnat, header=TO_SERVICE)
    steps = [*SERVICE_TO_NODE_0, jump, matched, step(NODE_0, "dnat", in_device="cni0")]
    assert stages(exchange(*steps, *REQUEST[5:]))[1] == {
        "kind": "service",
        "summary": "Service web: 10.96.0.20:80 becomes 10.244.1.5:80 (pod web)",
        "direction": "request",
        "node": "node-0",
        "pod": "",
        "machines": ["node-0"],
        "rule": dnat,
        "route": None,
        "in_device": "",
        "next_hops": [],
        "before": TO_SERVICE,
        "after": header(),
        "outer": None,
        "dropped": False,
        "delay_s": 0.0,
        "steps": steps[1:],
    }


@pytest.mark.parametrize("matched", [None, rule("DNAT", comment="default/web")])
def test_a_translation_without_a_service_or_a_pod_names_neither(matched):
    before = step(NODE_0, "rule", rule=matched, header=TO_SERVICE)
    found = after_send(before, step(NODE_0, "dnat"), step(NODE_0, "deliver"))
    assert found == [
        "service: destination NAT: 10.96.0.20:80 becomes 10.244.1.5:80",
        "delivery: arrives at 10.244.1.5:80",
    ]


def test_masquerading_shows_both_sources():
    found = after_send(step(NODE_0, "snat", header=header(src=NODE_0_IP)))
    assert found == ["masquerade: source 10.244.0.5 becomes 172.18.0.10"]


def test_a_route_stage_has_the_last_route_of_the_machine_and_no_rule():
    chosen = route("10.0.0.0/8", "10.0.0.1", "eth1")
    hops = [*HOPS, {"via": "", "device": "eth2"}]
    steps = [
        step(NODE_0, "rule", rule=rule("ACCEPT")),
        step(NODE_0, "ip-rule", route=route("0.0.0.0/0")),
        step(NODE_0, "route", route=chosen, next_hops=hops, in_device="cni0", note="a detour"),
    ]
    stage = stages(exchange(*TO_NODE_0, *steps))[1]
    assert stage["summary"] == (
        "10.0.0.0/8 via 10.0.0.1 dev eth1 (by hash; also 10.0.0.2 dev eth1, dev eth2)  # a detour"
    )
    assert (stage["route"], stage["next_hops"], stage["in_device"]) == (chosen, hops, "cni0")
    assert stage["rule"] is None


@pytest.mark.parametrize("chosen", [None, route("10.244.1.5/32", type="local")])
def test_a_route_that_leads_nowhere_else_is_no_stage(chosen):
    assert after_send(step(NODE_0, "route", route=chosen)) == []


def test_the_route_of_a_pod_is_never_shown():
    found = stages(exchange(*IN_CLIENT, step(CLIENT, "deliver")))
    assert [(stage["kind"], stage["route"]) for stage in found][1:] == [("delivery", None)]


@pytest.mark.parametrize(
    ("outer", "device", "summary"),
    [
        (VXLAN, "flannel.1", "flannel.1 wraps it in VXLAN (VNI 1) to 172.18.0.11:8472"),
        (IPIP, "", "veth-client wraps it in IP in IP to 172.18.0.11"),
    ],
)
def test_a_tunnel_hides_its_own_steps_and_shows_its_addresses_on_the_wire(outer, device, summary):
    in_tunnel = [
        step(NODE_0, "encap", device=device),
        step(NODE_0, "route", route=route("172.18.0.0/24")),
        step(NODE_0, "snat", next_hops=HOPS),
        step(NODE_1, "receive"),
        step(NODE_1, "deliver"),
    ]
    arrival = [
        step(NODE_1, "decap", device="tunnel"),
        step(NODE_1, "receive", device="other"),
        step(NODE_1, "transmit", device="cni0"),
        step(NODE_1, "transmit", device="cni0", detail="again"),
        step(WEB, "deliver"),
    ]
    assert after_send(*changed(in_tunnel, outer=outer), *arrival) == [
        f"tunnel: {summary}",
        "wire: node-0 → node-1 as 172.18.0.10 → 172.18.0.11",
        "delivery: arrives at 10.244.1.5:80 through tunnel → cni0",
    ]


def test_the_route_of_a_tunnel_is_shown_if_it_has_several_next_hops():
    chosen = step(NODE_0, "route", route=route("::/0", "10.0.0.2", "eth1"), next_hops=HOPS)
    found = after_send(*changed([step(NODE_0, "encap"), chosen], outer=VXLAN))
    assert found[1:] == ["route: default via 10.0.0.2 dev eth1 (by hash; also 10.0.0.1 dev eth1)"]


@pytest.mark.parametrize(("at", "text", "delay_s"), [(0.019, "", 0), (0.02, ", 20 ms", 0.02)])
def test_a_wire_shows_a_delay_from_20_ms_on(at, text, delay_s):
    earlier = changed(TO_WIRE[:-1], at=-1.0)
    found = stages(exchange(*earlier, TO_WIRE[-1], TO_NODE_1[-1] | {"at": at}))
    assert f"wire: {found[-1]['summary']}" == WIRE + text
    assert [stage["delay_s"] for stage in found] == [0, 0, delay_s]


def test_the_delay_is_the_time_between_two_steps():
    steps = [*changed(TO_WIRE, at=5.0), TO_NODE_1[-1] | {"at": 5.5}]
    assert stages(exchange(*steps))[-1]["delay_s"] == 0.5


@pytest.mark.parametrize(
    ("sent", "received", "is_wire"),
    [
        ({}, {}, True),
        ({"event": "queue"}, {}, False),
        ({}, {"event": "queue"}, False),
        ({"device": "cni0"}, {}, False),
        ({"device": "cni0"}, {"device": "cni0"}, False),
        ({"netns": "cni-x"}, {}, False),
        ({"netns": "cni-x"}, {"netns": "cni-x"}, False),
    ],
)
def test_a_packet_that_returns_by_the_nic_has_been_on_the_wire(sent, received, is_wire):
    steps = (
        step(NODE_0, "transmit", device="eth0") | sent,
        step(NODE_0, "receive", device="eth0") | received,
    )
    expected = ["wire: node-0 → node-0 as 10.244.0.5 → 10.244.1.5"] if is_wire else []
    assert after_send(*steps) == expected


def test_a_router_has_a_stage_for_the_request_and_for_the_reply():
    arrived = step(ROUTER, "receive")
    forwarded = step(ROUTER, "route", route=route("10.0.0.0/8", device="eth2"), in_device="eth1")
    reply = as_reply(step(WEB, "sent"), arrived, forwarded, step(CLIENT, "deliver"))
    through_router = exchange(*TO_WIRE, arrived, forwarded, *REQUEST[8:], *reply)
    assert [line for line in lines(through_router) if line.startswith("router")] == [
        "router: in eth1, 10.0.0.0/8 dev eth2",
        "router: reply: in eth1, 10.0.0.0/8 dev eth2",
    ]
    of_router, of_reply = stages(through_router)[-2:]
    assert (of_router["steps"], of_router["route"]) == ([], forwarded["route"])
    assert (of_router["direction"], of_reply["steps"]) == ("reply", reply)


@pytest.mark.parametrize(
    ("fields", "kinds"),
    [
        ({"route": route("10.0.0.0/8")}, ["send", "route"]),
        ({"route": route("10.0.0.1/32", type="local"), "in_device": "eth1"}, ["send"]),
    ],
)
def test_a_router_does_not_forward_its_own_packets(fields, kinds):
    found = stages(exchange(step(ROUTER, "sent"), step(ROUTER, "route", **fields)))
    assert [stage["kind"] for stage in found] == kinds


def policy_rule(name):
    return step(NODE_0, "rule", rule=rule("MARK", policy=name), detail=name)


@pytest.mark.parametrize(
    ("later", "admitting"),
    [
        ([], ["a"]),
        ([policy_rule("b")], ["b"]),
        ([policy_rule(""), policy_rule("b")], ["b"]),
        ([policy_rule(""), policy_rule(""), policy_rule("b")], ["a", "b"]),
        ([step(NODE_0, "fdb"), policy_rule("b")], ["a", "b"]),
    ],
)
def test_of_adjacent_policies_the_last_one_admits_the_packet(later, admitting):
    found = after_send(policy_rule("a"), *later, step(NODE_0, "transmit"))
    assert found == [f"policy: policy {name} admits it" for name in admitting]


def test_a_policy_does_not_admit_a_packet_that_the_following_rules_drop():
    rules = [policy_rule("a"), policy_rule(""), policy_rule("")]
    failed = lost(*TO_NODE_0, *rules, filtered(NODE_0, rule()))
    assert lines(failed) == [SEND, "✗ filter: dropped by filter FORWARD rule 1: -j DROP"]
    assert stages(failed)[-1]["rule"] == rule()


@pytest.mark.parametrize(
    ("end", "line"),
    [
        (filtered(NODE_0, rule("REJECT")), "filter: rejected by filter FORWARD rule 1: -j REJECT"),
        (filtered(NODE_0, rule(policy="a", policies=["b"])), "policy: dropped by policy a"),
        (filtered(NODE_0, rule(policies=["a", "b"])), "policy: dropped: no rule of a, b admits it"),
        (drop(NODE_0, "no_route"), "route: dropped: details"),
        (drop(NODE_0, "conntrack_full"), "filter: dropped: details"),
        (drop(NODE_0, "link_broken"), "wire: dropped: details"),
        (drop(NODE_0, "bad_vni"), "tunnel: dropped: details"),
        (unresolved(), "wire: no ARP reply from 172.18.0.11 on eth0"),
        (unresolved(next_hop="fe80::1"), "wire: no neighbor advertisement from fe80::1 on eth0"),
        (unresolved(mac="aa"), "wire: last seen: neigh"),
        (step(NODE_0, "queue"), "wire: last seen: queue"),
        (step(NODE_0, "transmit", device="cni0"), "wire: leaves by cni0 and is not seen again"),
    ],
)
def test_the_last_stage_says_how_the_packet_was_lost(end, line):
    assert lines(lost(*TO_NODE_0, end)) == [SEND, f"✗ {line}"]


def test_a_packet_that_vanishes_on_the_wire_names_its_last_next_hop():
    vanished = "✗ wire: leaves by eth0 for 172.18.0.11 and is not seen again"
    assert lines(lost(*TO_WIRE)) == [SEND, ROUTE, vanished]
    assert lines(lost(TO_WIRE[0], TO_WIRE[-1]))[-1] == vanished.replace(" for 172.18.0.11", "")


def test_each_step_of_a_lost_packet_is_in_one_stage():
    found = stages(lost(*TO_WIRE))
    assert [stage["steps"] for stage in found] == [TO_WIRE[:1], TO_WIRE[1:6], TO_WIRE[6:]]
    found = stages(lost(*TO_NODE_1))
    assert [stage["steps"] for stage in found[2:]] == [TO_NODE_1[6:], []]


def test_an_expired_ttl_is_described_without_the_name_of_a_namespace():
    expired = drop(NODE_0, "ttl_expired", detail="ttl_expired: ttl 1 at root")
    assert lines(lost(*TO_NODE_0, expired))[-1] == "✗ route: dropped: its TTL has run out"


def test_a_closed_port_is_no_delivery_and_its_reset_returns():
    reset = changed(REPLY[:1], header=SYN_ACK | {"flags": "R."})
    assert lines(lost(*REQUEST, drop(WEB, "no_socket"), *reset))[3:] == [
        "✗ delivery: no TCP socket at 10.244.1.5:80",
        "reply: TCP RST returns from 10.244.1.5:80",
    ]


def test_a_delivered_reply_has_the_source_that_the_client_sees():
    arrived = REPLY[-1] | {"header": SYN_ACK | {"src": SERVICE_IP, "flags": "."}}
    line = lines(exchange(*REQUEST, *REPLY_TO_NODE_0, arrived))[-1]
    assert line == "reply: TCP SYN-ACK returns from 10.96.0.20:80 (node-1 → node-0)"


@pytest.mark.parametrize(("outer", "through"), [(None, ""), (VXLAN, " through node-2")])
def test_a_lost_reply_names_its_sender_and_its_relays(outer, through):
    end = drop(NODE_0, "martian", header=header(flags="R"))
    reply = [*REPLY[:1], *as_reply(step(NODE_2, "receive", outer=outer))]
    line = lines(lost(*REQUEST, *reply, end | {"direction": "reply"}))[-1]
    assert line == f"✗ reply: TCP SYN-ACK from node-1{through}: dropped: details"


@pytest.mark.parametrize(
    ("last", "fate", "node"),
    [
        (step(WEB, "deliver"), "returns to 10.244.0.5", "node-0"),
        (drop(NODE_1, "martian"), "dropped: details", "node-1"),
    ],
)
def test_an_icmp_error_is_the_last_stage(last, fate, node):
    sent = step(NODE_0, "sent", header=header(protocol="icmp", flags="net unreachable"))
    errors = changed([sent, last | {"header": SYN_ACK}], direction="error")
    stage = stages(lost(*TO_NODE_0, drop(NODE_0, "no_route"), *errors))[-1]
    assert (stage["kind"], stage["summary"]) == ("error", f"ICMP net unreachable {fate}")
    assert (stage["node"], stage["steps"], stage["dropped"]) == (node, errors, False)


@pytest.mark.parametrize(
    ("fields", "name"),
    [
        ({"protocol": "icmp", "flags": "echo request"}, "ICMP echo request"),
        ({"protocol": "udp", "flags": ""}, "UDP (60 bytes)"),
    ],
)
def test_a_packet_is_named_by_its_type_or_else_by_its_length(fields, name):
    sent = step(CLIENT, "sent", header=header(**fields))
    assert lines(exchange(sent)) == [SEND.replace("TCP SYN", name)]


def test_a_namespace_without_a_pod_is_shown_by_the_start_of_its_name():
    (stage,) = stages(exchange(step(("node-0", "cni-0123456789abcdef"), "sent")))
    assert stage["pod"] == "cni-0123456789ab"


# Which exchanges are shown


@pytest.mark.parametrize("purpose", ["connect", "full-size"])
def test_the_first_exchange_that_lost_a_packet_is_shown(purpose):
    first = lost(*TO_NODE_0, drop(NODE_0, "too_big"), purpose=purpose)
    assert lines(WORKS, first, lost(*TO_WIRE)) == [SEND, "✗ wire: dropped: details"]


def test_without_a_failure_only_the_first_connection_is_shown():
    assert lines(WORKS, exchange(*TO_NODE_0), exchange(purpose="request")) == DELIVERED
    assert lines() == []


def test_a_request_that_the_network_delivered_fails_after_the_connection():
    request = exchange(*REQUEST, purpose="request", result="http-error", text="HTTP 500")
    assert lines(WORKS, request) == [*DELIVERED, "✗ request: HTTP 500"]
    assert stages(WORKS, request)[-1]["steps"] == REQUEST


@pytest.mark.parametrize(
    ("reason", "ending"),
    [(None, ["rule: /a", "✗ request: no response"]), ("why", ["✗ rule: /a"])],
)
def test_a_request_fails_at_the_last_stage_of_a_gateway_that_rejects_it(reason, ending):
    fields = {"decision": Decision((("listener", "http"), ("rule", "/a")), reason), "proxy": PROXY}
    request = lost(purpose="request")
    assert lines(WORKS, request, **fields) == [*DELIVERED, "listener: http", *ending]
    assert stages(WORKS, **fields)[len(DELIVERED)]["pod"] == "proxy"


def test_a_decision_without_a_proxy_has_no_stages():
    assert lines(WORKS, decision=Decision(reason="not served")) == DELIVERED


def test_the_path_continues_from_a_proxy_to_its_failed_backend():
    service = Destination("web", "web", 0, "tcp", name="shop")
    onward = attempt(lost(*TO_NODE_0, drop(NODE_0, "no_route")), client=PROXY, destination=service)
    proxied = ["proxy: passes it to Service shop", SEND, "✗ route: dropped: details"]
    assert lines(WORKS, lost(*TO_WIRE), backend=onward) == DELIVERED + proxied


# The lookup

SERVERS = ("10.96.0.10", "1.1.1.1")
DNS = "DNS server 10.96.0.10, 1.1.1.1"
REPLICA = {"replica": "coredns-a", "by": "forward", "question": "web.x"}


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        ({"source": "hosts"}, "lookup: web is a (/etc/hosts)"),
        ({"source": "api", "duration_s": 0.019}, "lookup: web is a (according to the API server)"),
        ({"duration_s": 0.02}, f"lookup: web is a ({DNS}, 20 ms)"),
        ({"addresses": (*"abcde",)}, f"lookup: web is a, b, c and 2 more ({DNS})"),
        (
            {"aliases": ("y", "z"), **REPLICA},
            f"lookup: web → web.x → z is a ({DNS}, coredns-a, forward)",
        ),
        ({"error": "NXDOMAIN"}, f"✗ lookup: web does not resolve: NXDOMAIN ({DNS})"),
        (
            {"error": "SERVFAIL", **REPLICA},
            f"✗ lookup: web does not resolve: SERVFAIL (web.x, {DNS}, coredns-a, forward)",
        ),
    ],
)
def test_a_lookup_names_its_result_and_its_source(fields, line):
    lookup = Lookup("web", **{"source": "dns", "addresses": ("a",), "servers": SERVERS} | fields)
    assert lines(WORKS, lookup=lookup) == [line, *DELIVERED]


def test_a_lookup_happens_at_the_client_and_has_the_steps_of_its_queries():
    queries = exchange(*IN_CLIENT, purpose="lookup"), exchange(*REPLY, purpose="lookup")
    (stage,) = stages(*queries, lookup=Lookup("web", "hosts", ("a",)))
    assert stage == {
        **dict.fromkeys(("rule", "route", "before", "after", "outer")),
        "kind": "lookup",
        "summary": "web is a (/etc/hosts)",
        "direction": "request",
        "node": "node-0",
        "pod": "client",
        "machines": ["node-0"],
        "in_device": "",
        "next_hops": [],
        "dropped": False,
        "delay_s": 0.0,
        "steps": IN_CLIENT + REPLY,
    }


def test_a_lost_query_is_shown_only_if_the_lookup_failed():
    query = lost(*TO_NODE_0, drop(NODE_0, "no_route"), purpose="lookup")
    failed = lines(query, WORKS, lookup=Lookup("web", "dns", error="timeout"))
    assert failed[1:] == [SEND, "✗ route: dropped: details"]
    assert lines(query, WORKS, lookup=Lookup("web", "dns", ("a",)))[1:] == DELIVERED
