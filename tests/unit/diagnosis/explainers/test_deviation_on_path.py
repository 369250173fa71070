"""Of a kernel's deviations, the one that a lost packet depended on most is its cause."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.explainers.provenance import explain_deviation
from podwire.diagnosis.core.history.recent_outages import with_outages
from podwire.diagnosis.core.model.finding import FindingKind
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import mismatch, route
from tests.support.diagnosis.journal import NOW, commands
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_IP,
    IN_CLIENT,
    NODE_0,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    REPLY_TO_NODE_1,
    REQUEST,
    ROUTED_BY_NODE_0,
    TO_NODE_0,
    TO_NODE_1,
    TO_WIRE,
    WEB,
    WEB_IP,
    as_reply,
    attempt,
    cut_between_nodes,
    deviating,
    drop,
    filtered,
    lost,
    mac,
    rule,
    scene,
    step,
    unresolved,
)


def ending(*steps, **fields):
    return lost(*TO_NODE_0, *steps, **fields)


def dropped(reason, **fields):
    return ending(drop(NODE_0, reason, device="cni0"), **fields)


NOT_SENT = lost(result="not-sent")
VANISHED = lost(*TO_WIRE)
UNRESOLVED = lost(*ROUTED_BY_NODE_0, unresolved())
LOST_REPLY = lost(*REQUEST, *REPLY_TO_NODE_1, *as_reply(drop(NODE_1, "no_route")))
BY_DAEMON = lost(*TO_NODE_1, filtered(NODE_1, rule(owner="daemon")))


def explain(failed, *changes, **fields):
    return explain_deviation(attempt(failed), scene(*changes, **fields))


def guilt(failed, place, deviation, **fields):
    """Return how strongly a deviation is blamed, from the rivals that it wins against."""
    marked = deviation | {"repair": "repair-it"}

    def wins(*rivals):
        finding = explain(failed, deviating(place, marked), *rivals, **fields)
        return finding is not None and finding.remedy.endswith("repair-it")

    if not wins():
        return "none"
    # These are obstacles for packets in transit, and for those that rules have decided about.
    stopped = {"daemon_faults": [build.daemon_fault("kube-proxy")]}
    if not wins(cut_between_nodes(), ("node-0", stopped), ("node-1", stopped)):
        return "possible"
    return "likely"


def sysctl(name, **fields):
    return mismatch("sysctl", f"net.{name}", wanted="0", found="1", **fields)


@pytest.mark.parametrize(
    ("failed", "place", "deviation", "expected"),
    [
        (dropped("not_forwarding"), NODE_0, sysctl("ip_forward"), "likely"),
        (dropped("not_forwarding"), NODE_1, sysctl("ip_forward"), "none"),
        (dropped("not_forwarding"), NODE_0, sysctl("rp_filter"), "none"),
        (dropped("martian"), NODE_0, sysctl("rp_filter", device="cni0"), "likely"),
        (dropped("martian"), NODE_0, sysctl("rp_filter", device="flannel.1"), "none"),
        (dropped("ttl_expired"), CLIENT, sysctl("ip_default_ttl"), "possible"),
        (dropped("ttl_expired"), NODE_0, sysctl("ip_default_ttl"), "none"),
        (dropped("ttl_expired"), CLIENT, sysctl("ip_forward"), "none"),
        (NOT_SENT, CLIENT, sysctl("ip_local_port_range"), "likely"),
        (UNRESOLVED, NODE_0, sysctl("ipv4.neigh.x"), "likely"),
        (UNRESOLVED, NODE_0, sysctl("arp_ignore"), "none"),
        (UNRESOLVED, NODE_1, sysctl("arp_ignore"), "likely"),
        (UNRESOLVED, NODE_1, sysctl("ip_default_ttl"), "none"),
        (UNRESOLVED, WEB, sysctl("arp_ignore"), "none"),
        (
            lost(*IN_CLIENT[:2], unresolved(CLIENT, "169.254.1.1")),
            NODE_0,
            sysctl("proxy_arp"),
            "likely",
        ),
        (lost(*IN_CLIENT[:2], unresolved(CLIENT, WEB_IP)), NODE_0, sysctl("arp_announce"), "none"),
        (VANISHED, NODE_1, sysctl("arp_ignore"), "none"),
        (VANISHED, NODE_0, sysctl("nf_conntrack_tcp_loose"), "none"),
        (lost(*TO_WIRE, purpose="full-size"), NODE_0, sysctl("nf_conntrack_tcp_loose"), "possible"),
        (LOST_REPLY, NODE_0, sysctl("bridge-nf-call-iptables"), "possible"),
        (LOST_REPLY, NODE_0, sysctl("ip_forward"), "none"),
    ],
)
def test_a_sysctl_is_blamed_if_the_kernel_consults_it_for_the_loss(
    failed, place, deviation, expected
):
    assert guilt(failed, place, deviation) == expected


def device(name, aspect="down", **fields):
    defaults = {"aspect": aspect, "device": name, "wanted": "1500", "found": "1000"}
    return mismatch("device", name, **defaults | fields)


@pytest.mark.parametrize(
    ("failed", "place", "deviation", "expected"),
    [
        (VANISHED, NODE_1, device("veth-web", pod=WEB_IP), "likely"),
        (VANISHED, NODE_1, device("veth-other", pod="10.244.1.6"), "none"),
        (BY_DAEMON, NODE_1, device("veth-web", pod=WEB_IP), "none"),
        (VANISHED, NODE_1, device("cni0", "missing"), "likely"),
        (VANISHED, NODE_1, device("flannel.1"), "possible"),
        (VANISHED, WEB, device("gone", "missing"), "likely"),
        (BY_DAEMON, WEB, device("eth0"), "possible"),
        (VANISHED, NODE_2, device("eth0"), "none"),
        (VANISHED, NODE_1, device("eth0", "mac"), "possible"),
        (UNRESOLVED, NODE_1, device("eth0", "mac"), "possible"),
        (VANISHED, NODE_1, device("flannel.1", "mac"), "none"),
        (dropped("fdb_miss"), NODE_0, device("cni0", "mac"), "none"),
        (dropped("fdb_miss"), NODE_0, device("veth-client", "hairpin"), "possible"),
        (VANISHED, NODE_0, device("veth-client", "hairpin"), "none"),
    ],
)
def test_a_device_is_blamed_if_the_packet_needed_it(failed, place, deviation, expected):
    assert guilt(failed, place, deviation) == expected


def as_router(*, speaks_bgp):
    router = build.machine("node-0", "router", speaks_bgp=speaks_bgp)
    return {"topology": build.topology(router, "node-1")}


def test_an_unused_device_of_a_router_is_not_blamed():
    assert guilt(VANISHED, NODE_0, device("flannel.1"), **as_router(speaks_bgp=True)) == "none"


@pytest.mark.parametrize(
    "base", [sysctl("eth0.disable_ipv6", device="eth0"), device("eth0", "mtu")]
)
def test_a_setting_that_disables_ipv6_is_blamed_only_for_ipv6_on_a_needed_device(base):
    disabling = base | {"reason": "IPv6 is off"}
    assert guilt(VANISHED, WEB, disabling, version=6) == "likely"
    assert guilt(VANISHED, WEB, disabling) == "none"
    assert guilt(VANISHED, WEB, base, version=6) == "none"
    of_other_pod = disabling | {"device": "veth-other", "pod": "fd00::6"}
    assert guilt(VANISHED, NODE_1, of_other_pod, version=6) == "none"


@pytest.mark.parametrize(
    ("failed", "deviation", "expected"),
    [
        (ending(unresolved()), mismatch("neighbour", NODE_1_IP), "likely"),
        (lost(*ROUTED_BY_NODE_0), mismatch("neighbour", NODE_1_IP), "likely"),
        (VANISHED, mismatch("fdb", mac("node-1", "eth0")), "likely"),
        (VANISHED, mismatch("neighbour", "10.244.0.1"), "none"),
    ],
)
def test_a_tunnel_entry_is_blamed_if_the_packet_needed_its_address(failed, deviation, expected):
    assert guilt(failed, NODE_0, deviation) == expected


def routed(dst, *later, **fields):
    return ending(step(NODE_0, "route", route=route(dst, **fields)), *later)


def stray(prefix, kind="foreign-route", **fields):
    return mismatch(kind, prefix, **{"found": "x", "table": "main", "device": "eth0"} | fields)


SUBNET = "10.244.1.0/24"
WANTED = mismatch("route", SUBNET)
BY_RULE = ending(step(NODE_0, "ip-rule", note="x"))


@pytest.mark.parametrize(
    ("failed", "deviation", "expected"),
    [
        (dropped("no_route"), WANTED, "likely"),
        (dropped("no_route"), mismatch("route", "10.244.2.0/24"), "none"),
        (routed("0.0.0.0/0"), WANTED, "likely"),
        (routed(SUBNET), WANTED, "likely"),
        (routed("10.244.1.0/25"), WANTED, "none"),
        (BY_RULE, WANTED, "none"),
        (lost(*TO_NODE_1), WANTED, "possible"),
        (routed(SUBNET), stray(SUBNET), "likely"),
        (routed(SUBNET), stray(SUBNET, table="local"), "likely"),
        (routed(SUBNET), stray(SUBNET, table="7"), "none"),
        (routed("0.0.0.0/0"), stray(SUBNET), "none"),
        (routed(f"{WEB_IP}/32", type="local"), stray(SUBNET), "none"),
        (routed(f"{WEB_IP}/32", type="local"), stray(SUBNET, "foreign-address"), "likely"),
        (routed(SUBNET), stray(SUBNET, "foreign-address", table=""), "likely"),
        (routed("0.0.0.0/0"), stray(SUBNET, "foreign-address"), "none"),
        (BY_RULE, stray(SUBNET, "foreign-rule"), "likely"),
        (BY_RULE, stray(SUBNET, "foreign-rule", found="y"), "none"),
        (ending(step(NODE_0, "route", note="x")), stray(SUBNET, "foreign-rule"), "none"),
    ],
)
def test_routing_state_is_blamed_if_it_decided_a_lookup(failed, deviation, expected):
    assert guilt(failed, NODE_0, deviation) == expected


OF_CLIENT = stray(f"{CLIENT_IP}/32")


@pytest.mark.parametrize(
    ("failed", "place", "deviation", "expected"),
    [
        (dropped("martian"), NODE_0, OF_CLIENT, "likely"),
        (dropped("martian"), NODE_0, stray("10.9.0.0/16"), "none"),
        (dropped("martian"), NODE_1, OF_CLIENT, "possible"),
        (dropped("no_route"), NODE_0, OF_CLIENT, "none"),
        (UNRESOLVED, NODE_1, stray(f"{NODE_1_IP}/32"), "possible"),
        (routed(SUBNET, protocol="bird"), NODE_2, stray(SUBNET), "possible"),
        (routed(SUBNET, protocol="bird"), NODE_1, WANTED, "none"),
        (routed(SUBNET, protocol="bird"), NODE_1, stray("10.9.0.0/16"), "none"),
    ],
)
def test_routing_state_also_matters_for_sources_next_hops_and_bgp(
    failed, place, deviation, expected
):
    assert guilt(failed, place, deviation) == expected


@pytest.mark.parametrize(("speaks_bgp", "expected"), [(True, "likely"), (False, "none")])
def test_static_routes_are_stray_only_on_a_router_that_speaks_bgp(speaks_bgp, expected):
    fields = as_router(speaks_bgp=speaks_bgp)
    assert guilt(routed(SUBNET), NODE_0, stray(SUBNET), **fields) == expected


@pytest.mark.parametrize(
    ("failed", "place", "kind", "expected"),
    [
        (BY_DAEMON, NODE_0, "rules", "possible"),
        (BY_DAEMON, WEB, "rules", "none"),
        (VANISHED, NODE_0, "rules", "none"),
        (BY_DAEMON, NODE_1, "set", "possible"),
        (BY_DAEMON, NODE_0, "set", "none"),
        (dropped("martian"), NODE_0, "set", "none"),
        (BY_DAEMON, NODE_1, "default-deny", "none"),
    ],
)
def test_missing_rules_are_suspected_only_where_rules_could_have_helped(
    failed, place, kind, expected
):
    assert guilt(failed, place, mismatch(kind, "filter")) == expected


LIKELY = device("cni0")


@pytest.mark.parametrize(
    ("failed", "deviation", "is_certain"),
    [
        (dropped("not_forwarding"), sysctl("ip_forward"), True),
        (UNRESOLVED, sysctl("ipv4.neigh.x"), False),
        (dropped("martian"), OF_CLIENT, True),
        (dropped("martian"), OF_CLIENT | {"kind": "foreign-rule"}, False),
    ],
)
def test_only_what_the_drop_depends_on_wins_against_an_earlier_likely_cause(
    failed, deviation, is_certain
):
    ignored = mismatch("default-deny", "filter INPUT")
    finding = explain(failed, deviating(NODE_0, ignored, LIKELY, deviation))
    assert (finding.kind != FindingKind.DEVICE_DOWN) == is_certain


def test_of_equal_suspects_the_one_nearest_to_the_loss_is_blamed_with_the_fate():
    finding = explain(
        VANISHED, deviating(NODE_1, LIKELY), deviating(NODE_0, LIKELY | {"found": "x"})
    )
    assert finding.cause == "node-0's device cni0 is down, so packets are lost at node-0."


@pytest.mark.parametrize(
    ("place", "found", "is_blamed"),
    [(CLIENT, "1", True), (CLIENT, "128", False), (NODE_1, "1", False)],
)
def test_only_the_senders_lowered_ttl_wins_against_a_route_that_was_used(place, found, is_blamed):
    failed = routed(SUBNET, drop(NODE_0, "ttl_expired"))
    ttl = sysctl("ip_default_ttl") | {"wanted": "64", "found": found}
    finding = explain(failed, deviating(NODE_0, stray(SUBNET)), deviating(place, ttl))
    assert (finding.kind == FindingKind.TTL_EXPIRED) == is_blamed


@pytest.mark.parametrize(("has_earlier_route", "blamed"), [(True, "route"), (False, "ip rule")])
def test_a_route_that_overrides_another_in_a_table_is_blamed_instead_of_the_rule(
    has_earlier_route, blamed
):
    host = f"{WEB_IP}/32"
    deviations = [stray(host, table="7"), stray(SUBNET, "foreign-rule", table="7")]
    if has_earlier_route:
        deviations.append(stray(SUBNET, table="7"))
    failed = ending(step(NODE_0, "ip-rule", note="x"), drop(NODE_0, "unreachable"))
    history = commands("route", host, ("", f"unreachable {host} table 7"))
    finding = explain(failed, deviating(NODE_0, *deviations), ("node-0", history))
    assert finding.cause.startswith(f"node-0 has the stray {blamed} ")


def test_a_pod_that_has_lost_several_routes_gets_all_of_them_back():
    history = commands("route", "0.0.0.0/0", ("default via 169.254.1.1", ""))
    (change,) = history["history"]["changes"]
    change["netns"] = CLIENT[1]
    change["effects"].append(change["effects"][0] | {"subject": "169.254.1.1/32"})
    missing = deviating(CLIENT, mismatch("route", "0.0.0.0/0", repair="only-default"))
    assert explain(lost(drop(CLIENT, "no_route")), missing).remedy.endswith("only-default")
    finding = explain(lost(drop(CLIENT, "no_route")), missing, ("node-0", history))
    assert finding.remedy.endswith("undo 0")


@pytest.mark.parametrize("is_job_running", [True, False])
def test_a_route_that_a_running_loop_has_removed_is_put_down_to_that_loop(is_job_running):
    history = commands("route", SUBNET, *[(SUBNET, "")] * 3)
    for age_s, change in zip((45, 25, 5), history["history"]["changes"], strict=True):
        change.update(time=NOW - age_s, command=["ip", "route", "del", SUBNET], kind="kernel")
        change.update(pod="", daemon="", pid=7, is_job_running=is_job_running)
    evidence = scene(deviating(NODE_0, WANTED), ("node-0", history))
    failed = attempt(dropped("no_route"))
    missing = explain_deviation(failed, evidence)
    finding, _ = with_outages(failed, missing, evidence, is_delivered=False)
    assert ("kill 7" in finding.remedy) == is_job_running


def test_the_first_loss_with_a_cause_explains_the_attempt():
    evidence = scene(deviating(NODE_0, sysctl("ip_forward")))
    assert explain_deviation(attempt(VANISHED), evidence) is None
    finding = explain_deviation(attempt(VANISHED, dropped("not_forwarding")), evidence)
    assert finding.kind == FindingKind.NOT_FORWARDING


def test_a_dropping_rule_of_the_user_comes_before_all_deviations():
    failed = ending(filtered(NODE_0, rule()))
    assert explain(failed, deviating(NODE_0, LIKELY)).kind == FindingKind.FIREWALL_DROP


REDIRECTION = [step(NODE_0, "rule", rule=rule("DNAT", table="nat")), step(NODE_0, "dnat")]


def test_a_diverting_rule_wins_against_a_possible_cause_but_not_against_a_likely_one():
    failed = ending(*REDIRECTION, drop(NODE_0, "no_route"))
    assert explain(failed, deviating(NODE_0, device("flannel.1"))).kind == FindingKind.FOREIGN_NAT
    assert explain(failed, deviating(NODE_0, WANTED)).kind == FindingKind.ROUTE_MISSING
    assert explain(failed, cut_between_nodes()) is None


def test_a_closed_port_is_explained_only_if_a_rule_has_redirected_the_packet_to_it():
    closed = [*REQUEST[5:], drop(WEB, "no_socket")]
    assert explain(ending(*closed), deviating(NODE_1, LIKELY)) is None
    assert explain(ending(*REDIRECTION, *closed)).kind == FindingKind.FOREIGN_NAT


def test_what_a_daemon_misses_is_reported_as_the_checks_report_it():
    finding = explain(
        dropped("no_route"), ("node-0", {"mismatches": [WANTED | {"peer": "node-1"}]})
    )
    assert (finding.kind, finding.is_note) == (FindingKind.ROUTE_MISMATCH, False)


def test_a_missing_route_for_the_reply_says_that_the_request_arrives():
    missing = mismatch("route", "10.244.0.0/24")
    assert explain(LOST_REPLY, deviating(NODE_1, missing)).cause == (
        "The request arrives, but node-1 has no route back: "
        "node-1 lacks the route to 10.244.0.0/24, so packets are lost at node-1."
    )
    for failed, place, deviation in (
        (LOST_REPLY, NODE_1, missing | {"found": "dev x"}),
        (LOST_REPLY, NODE_1, LIKELY | {"found": ""}),
        (dropped("no_route"), NODE_0, WANTED),
    ):
        assert explain(failed, deviating(place, deviation)).cause.startswith(place[0])


@pytest.mark.parametrize(
    ("reason", "speaks_bgp", "expected"),
    [("no_route", False, "none"), ("no_route", True, "possible"), ("blackhole", False, "possible")],
)
def test_a_possible_cause_yields_to_a_missing_static_route(reason, speaks_bgp, expected):
    failed = lost(*REQUEST, *REPLY_TO_NODE_1, *as_reply(drop(NODE_1, reason)))
    router = build.machine("node-1", "router", speaks_bgp=speaks_bgp)
    topology = build.topology("node-0", router)
    assert guilt(failed, NODE_0, sysctl("bridge-nf-call-iptables"), topology=topology) == expected
