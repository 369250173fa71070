"""What a user has built and removed again is a cause only if the lost packet would have used it."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.datapath.removals import describe, needed_by
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import mismatch, route
from tests.support.diagnosis.histories import command, effect, history, removed
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_IP,
    NODE_0,
    NODE_1,
    NODE_1_IP,
    REPLY_TO_NODE_0,
    REQUEST,
    SERVICE_IP,
    SERVICE_TO_NODE_0,
    TO_NODE_0,
    TO_NODE_1,
    TO_SERVICE,
    VXLAN,
    WEB,
    WEB_IP,
    as_reply,
    changed,
    cut_between_nodes,
    deviating,
    drop,
    filtered,
    header,
    loss_of,
    lost,
    rule,
    scene,
    step,
    unresolved,
)

SUBNET = "10.244.1.0/24"
UNUSED_IP = "172.18.0.99"
ROUTE = removed("route", SUBNET, f"{SUBNET} via 172.18.0.12")


def findings(failed, commands, *changes, **fields):
    """Explain a failed exchange after these commands on node-0."""
    loss = loss_of(failed, scene(history("node-0", *commands), *changes, **fields))
    return [describe(loss, place, made) for place, made in needed_by(loss)]


def is_blamed(failed, commands, *changes, **fields):
    return bool(findings(failed, commands, *changes, **fields))


def ending(*steps, **fields):
    return lost(*TO_NODE_0, *steps, **fields)


def routed(prefix="0.0.0.0/0", *later, **fields):
    lookup = step(NODE_0, "route", in_device="cni0", route=route(prefix, **fields))
    return ending(lookup, *later)


def by_default_route(*later):
    return routed("0.0.0.0/0", *later)


NO_ROUTE = ending(drop(NODE_0, "no_route"))
LOST_REPLY = lost(*REQUEST, *REPLY_TO_NODE_0, *as_reply(drop(NODE_0, "no_route")))

# Routes


def test_a_removed_route_is_named_with_its_command_and_the_undo():
    (finding,) = findings(NO_ROUTE, ROUTE)
    assert (finding.kind, finding.node) == ("route-missing", "node-0")
    assert finding.cause == (
        f"node-0 has lost its route '{SUBNET} via 172.18.0.12', which 'remove' removed, "
        "so packets are lost at node-0."
    )
    assert finding.remedy.endswith("podwire exec node-0 -- undo remove")


def test_a_replaced_route_is_named_with_its_successor():
    (finding,) = findings(routed(SUBNET), removed("route", SUBNET, "old", after="new"))
    assert finding.problem == "node-0's route 'old' was replaced with 'new' by 'remove'"


def test_a_removed_route_for_the_reply_says_that_the_request_arrives():
    (finding,) = findings(LOST_REPLY, removed("route", "10.244.0.0/24", "back"))
    assert finding.cause.startswith("The request arrives, but its reply does not: node-0 has lost")


def test_a_removal_that_makes_packets_circle_is_a_routing_loop():
    failed = by_default_route(step(("node-2", "root"), "receive"), drop(NODE_0, "ttl_expired"))
    (finding,) = findings(failed, ROUTE)
    assert finding.kind == "routing-loop"
    assert finding.consequence == "packets loop between node-0 and node-2"


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(ROUTE[1:], id="not built by a user"),
        pytest.param(removed("route", SUBNET, SUBNET, undo=[]), id="no undo"),
        pytest.param(changed(ROUTE, netns="gone"), id="deleted namespace"),
        pytest.param(removed("route", "10.9.0.0/16", "10.9.0.0/16"), id="other prefix"),
        pytest.param(removed("route", SUBNET, f"blackhole {SUBNET}"), id="discarding"),
        pytest.param(removed("route", SUBNET, f"{SUBNET} proto kernel"), id="the kernel's"),
        pytest.param(removed("qdisc", "eth0", "netem"), id="other kind"),
    ],
)
def test_an_unrelated_removal_is_not_blamed_and_hides_no_earlier_one(commands):
    assert not is_blamed(NO_ROUTE, commands)
    earlier = removed("route", "10.0.0.0/8", "10.0.0.0/8")
    assert len(findings(NO_ROUTE, [*earlier, *commands])) == 1


@pytest.mark.parametrize(
    ("failed", "expected"),
    [
        pytest.param(routed(via=NODE_1_IP), True, id="wider route"),
        pytest.param(routed(SUBNET), True, id="equal prefix"),
        pytest.param(routed("10.244.1.0/25"), False, id="narrower route"),
        pytest.param(routed(via="172.18.0.12"), False, id="same gateway"),
        pytest.param(routed(table="7"), False, id="earlier table"),
        pytest.param(lost(*TO_NODE_1), False, id="arrived"),
        pytest.param(lost(*TO_NODE_1, drop(NODE_1, "martian")), True, id="by the wrong device"),
        pytest.param(ending(step(NODE_0, "ip-rule")), False, id="no decision"),
        pytest.param(by_default_route(drop(NODE_0, "qdisc_drop")), False, id="evident drop"),
        pytest.param(by_default_route(drop(NODE_0, "too_big")), False, id="too big"),
        pytest.param(by_default_route(unresolved()), False, id="silent gateway"),
        pytest.param(by_default_route(unresolved(mac="mac")), True, id="resolved gateway"),
        pytest.param(by_default_route(unresolved(NODE_0, UNUSED_IP)), True, id="unknown gateway"),
        pytest.param(by_default_route(unresolved(NODE_0, WEB_IP)), True, id="no gateway"),
    ],
)
def test_a_route_is_missed_if_it_would_have_won_a_lookup_that_went_wrong(failed, expected):
    assert is_blamed(failed, ROUTE) == expected


def test_a_known_fault_explains_a_packet_that_was_routed_on_except_by_a_static_router():
    assert not is_blamed(routed(), ROUTE, cut_between_nodes())
    assert is_blamed(NO_ROUTE, ROUTE, cut_between_nodes())
    topology = build.topology(build.machine("node-0", "router", speaks_bgp=False), "node-1")
    assert is_blamed(routed(), ROUTE, cut_between_nodes(), topology=topology)


def test_the_check_of_a_source_misses_the_route_back():
    back = removed("route", "10.244.0.0/24", "back")
    assert is_blamed(ending(drop(NODE_0, "martian")), back)
    assert not is_blamed(ending(drop(NODE_0, "martian")), ROUTE)
    assert not is_blamed(ending(drop(NODE_1, "martian")), back)
    assert not is_blamed(NO_ROUTE, back)


@pytest.mark.parametrize(
    ("routes", "expected"),
    [
        ([], True),
        ([route("10.0.0.0/8"), route("10.9.9.9/32"), route(f"{WEB_IP}/32", table="7")], True),
        ([route("10.0.0.0/8"), route(f"{WEB_IP}/32", type="prohibit")], False),
    ],
)
def test_an_unsent_packet_is_judged_by_the_clients_routing_table(routes, expected):
    unsent, table = lost(result="not-sent"), (CLIENT, {"routes": routes})
    assert is_blamed(unsent, changed(ROUTE, netns=CLIENT[1]), table) == expected
    assert not is_blamed(unsent, ROUTE, table)


@pytest.mark.parametrize(
    ("age_s", "other", "expected"),
    [
        (5, effect("route", "0.0.0.0/0", after="default"), False),
        (20, effect("route", "0.0.0.0/0", after="default"), True),
        (5, effect("route", "0.0.0.0/0", before="default"), True),
        (5, effect("route", "10.9.0.0/16", after="unused"), True),
        (5, effect("ip-rule", "0.0.0.0/0", after="rule"), True),
        (5, effect("rule", "nat/FORWARD", after="-A FORWARD -j DNAT"), False),
        (5, effect("rule", "nat/FORWARD", after="-A FORWARD -j SNAT"), True),
        (5, effect("rule", "filter/FORWARD", after="-A FORWARD -j ACCEPT"), True),
    ],
)
def test_a_removal_yields_to_a_newer_route_or_nat_rule_that_was_used(age_s, other, expected):
    rules = [
        step(NODE_0, "rule", rule=each) for each in (rule("DNAT", table="nat"), rule("ACCEPT"))
    ]
    failed = by_default_route(*rules, step(NODE_0, "transmit"))
    assert is_blamed(failed, [*ROUTE, command("other", age_s, other)]) == expected


# Policy routing


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        ("from all lookup 7", True),
        ("from all lookup 8", False),
        (f"from {CLIENT_IP}/32 to {SUBNET} iif cni0 lookup 7", True),
        (f"from {SUBNET} lookup 7", False),
        (f"not from {SUBNET} lookup 7", True),
        ("from all to 10.9.0.0/16 lookup 7", False),
        ("from all iif lo lookup 7", False),
        ("from all fwmark 0x1 lookup 7", True),
    ],
)
def test_a_table_and_its_rule_count_only_if_the_rule_selects_the_packet(selector, expected):
    failed, text = routed(f"{WEB_IP}/32"), f"100: {selector}"
    rules = deviating(
        NODE_0,
        mismatch("foreign-rule", SUBNET, found=text),
        mismatch("foreign-rule", SUBNET, found="101: from all lookup 9"),
    )
    assert is_blamed(failed, removed("route", SUBNET, f"{SUBNET} table 7"), rules) == expected
    table = NODE_0, {"routes": [route(SUBNET, table="7")]}
    assert is_blamed(failed, removed("ip-rule", SUBNET, text), table) == expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, True), ({"type": "blackhole"}, False), ({"dst": "10.9.0.0/16"}, False)],
)
def test_an_ip_rule_is_missed_only_if_its_table_has_a_usable_route(fields, expected):
    table = NODE_0, {"routes": [route(SUBNET, table="7") | fields]}
    for_own_packets = removed("ip-rule", SUBNET, "100: from all iif lo lookup 7")
    assert is_blamed(NO_ROUTE, for_own_packets, table) == expected


# Addresses and neighbors


@pytest.mark.parametrize(
    ("failed", "address", "expected"),
    [
        (ending(unresolved(NODE_0, UNUSED_IP)), f"{UNUSED_IP}/32", True),
        (ending(unresolved()), f"{NODE_1_IP}/32", False),
        (NO_ROUTE, "10.244.1.99/24", True),
        (routed(), "10.244.1.99/24", True),
        (routed(SUBNET), "10.244.1.99/24", False),
        (NO_ROUTE, "10.9.0.1/24", False),
    ],
)
def test_an_address_is_missed_for_itself_or_for_its_subnet(failed, address, expected):
    found = findings(failed, removed("address", address, address))
    assert [each.kind for each in found] == (["address-missing"] if expected else [])


@pytest.mark.parametrize(
    ("last", "expected"),
    [
        (unresolved(), True),
        (unresolved(mac="mac"), False),
        (unresolved(NODE_0, UNUSED_IP), False),
        (unresolved(CLIENT), False),
        (unresolved(origin="link-fault"), False),
    ],
)
def test_a_neighbor_entry_is_missed_where_its_address_is_not_resolved(last, expected):
    assert is_blamed(ending(last), removed("neighbour", NODE_1_IP, "permanent")) == expected


# iptables


def nat_rule(options, table="nat", **fields):
    return removed("rule", f"{table}/PREROUTING", f"-A PREROUTING {options}", **fields)


def test_a_removed_nat_rule_is_named_with_its_table():
    (finding,) = findings(LOST_REPLY, nat_rule("-j SNAT"))
    assert finding.kind == "rules-mismatch"
    assert finding.cause == (
        "node-0 has lost its rule '-t nat -A PREROUTING -j SNAT', which 'remove' removed, "
        "so the address is not translated as before."
    )


@pytest.mark.parametrize(
    ("matches", "expected"),
    [
        (f"-s {CLIENT_IP}/32 -d {SUBNET} -p tcp -m tcp --dport 80 -i cni0 -o eth0", True),
        (f"-s {SUBNET}", False),
        (f"! -s {SUBNET}", True),
        (f"! -d {SUBNET}", False),
        ("-p udp", False),
        ("--dport 79", False),
        ("--dport 81:90", False),
        ("--dports 22,70:90", True),
        ("-i cni+", True),
        ("-i cni", False),
        ("-o cni+", False),
        ("-m mark --mark 0x1", True),
    ],
)
def test_a_nat_rule_is_missed_only_if_it_may_have_matched(matches, expected):
    assert is_blamed(routed(), nat_rule(f"{matches} -j DNAT")) == expected


CLOSED = lost(*REQUEST[:-1], drop(WEB, "no_socket"))
UNTRANSLATED = lost(
    *SERVICE_TO_NODE_0, drop(NODE_0, "no_route", header=TO_SERVICE), address=SERVICE_IP
)


@pytest.mark.parametrize(
    ("failed", "commands", "expected"),
    [
        (LOST_REPLY, nat_rule("-j MARK", "mangle"), True),
        (LOST_REPLY, nat_rule("-j ACCEPT", "filter"), False),
        (LOST_REPLY, nat_rule("-j LOG"), False),
        (LOST_REPLY, nat_rule(f"-s {SUBNET} -j SNAT"), False),
        (LOST_REPLY, removed("rule", "nat/custom", "-N custom"), False),
        (NO_ROUTE, nat_rule("-j SNAT"), False),
        (lost(*REQUEST, *as_reply(drop(WEB, "qdisc_drop"))), nat_rule("-j SNAT"), False),
        (CLOSED, nat_rule("-j REDIRECT"), True),
        (UNTRANSLATED, nat_rule("-j DNAT"), False),
        (ending(drop(NODE_0, "no_route", outer=VXLAN)), nat_rule("-p udp -j DNAT"), True),
        (ending(filtered(NODE_0, rule())), nat_rule("-j DNAT"), True),
        (ending(filtered(NODE_0, rule(owner="daemon"))), nat_rule("-j DNAT"), False),
        (ending(filtered(NODE_1, rule())), nat_rule("-j DNAT"), False),
        (ending(filtered(NODE_1, rule())), nat_rule("-j SNAT"), True),
        (
            ending(filtered(NODE_0, rule(), header=header(dst=UNUSED_IP))),
            nat_rule("-j DNAT"),
            False,
        ),
    ],
)
def test_a_rule_is_missed_only_if_its_target_could_have_helped(failed, commands, expected):
    assert is_blamed(failed, commands) == expected


@pytest.mark.parametrize(
    ("address", "target", "lifetime_s", "expected"),
    [
        (SERVICE_IP, "DNAT", 120, False),
        (SERVICE_IP, "DNAT", 121, True),
        (SERVICE_IP, "SNAT", 5, True),
        (WEB_IP, "DNAT", 5, True),
    ],
)
def test_a_brief_redirection_of_a_service_was_an_experiment(address, target, lifetime_s, expected):
    failed = lost(*LOST_REPLY.steps, address=address)
    assert is_blamed(failed, nat_rule(f"-j {target}", lifetime_s=lifetime_s)) == expected
