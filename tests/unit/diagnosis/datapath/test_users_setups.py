"""On a machine that a user has configured, the mistake is blamed, and what works stays."""

from __future__ import annotations

import math

import pytest

from podwire.diagnosis.core.datapath.foreign_rules import age_of_drop
from podwire.diagnosis.core.datapath.guilt import Guilt, guilt_of
from podwire.diagnosis.core.datapath.suspects import prime_suspect, trials_for
from podwire.diagnosis.core.datapath.user_addresses import (
    gateway_for,
    is_of_cluster,
    serves,
)
from podwire.diagnosis.core.explainers.provenance import explain_deviation
from podwire.diagnosis.core.journal.rule_trials import packet_of
from podwire.diagnosis.core.model.attempt import Client, Flow
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import mismatch, route
from tests.support.diagnosis.histories import command, effect, history, removed
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    IPIP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    SERVICE_IP,
    TO_NODE_0,
    WEB_IP,
    attempt,
    changed,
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
NODE_2_IP = build.node_ip("node-2")


def ending(*steps, address=WEB_IP, **fields):
    return lost(
        *changed([*TO_NODE_0, *steps], header=header(dst=address)), address=address, **fields
    )


def stray(prefix, found="route", kind="foreign-route", **fields):
    return mismatch(kind, prefix, found=found, **{"table": "main", "device": "eth0"} | fields)


def lookup(prefix, via=""):
    return step(NODE_0, "route", route=route(prefix, via))


def judged(judge, failed, deviation, *changes, **fields):
    """Apply a function to a loss and to a deviation of node-0."""
    evidence = scene(*changes, **fields)
    return judge(loss_of(failed, evidence), place_at(evidence, "node-0"), deviation)


# A user has given node-1 an address, and node-0 a route to it.

OWN_IP = "192.0.2.1"
OWN_NET = "192.0.2.0/24"
ADDRESS = stray(OWN_NET, f"{OWN_IP}/24", "foreign-address")
OTHER_ADDRESS = stray(OWN_NET, "192.0.2.2/24", "foreign-address")
ON_NODE_1 = deviating(NODE_1, ADDRESS, OTHER_ADDRESS)


def test_addresses_belong_to_the_cluster_unless_a_user_has_added_them():
    added = NODE_1, "lo", {"addresses": [f"{OWN_IP}/24"]}
    evidence = scene(ON_NODE_1, added, objects=(build.pod("far", ip="10.244.9.5"),))
    for address in (SERVICE_IP, "10.244.9.5", build.GATEWAY_IP, "10.244.1.1"):
        assert is_of_cluster(address, evidence)
    assert not is_of_cluster(OWN_IP, evidence)


def test_a_dialed_address_serves_the_packet_unless_it_is_a_duplicate():
    assert judged(serves, ending(address=OWN_IP), ADDRESS)
    assert not judged(serves, ending(address=OWN_IP), OTHER_ADDRESS)
    assert not judged(serves, ending(), stray(SUBNET, f"{WEB_IP}/24", "foreign-address"))


@pytest.mark.parametrize(
    ("deviation", "via", "expected"),
    [
        (stray(OWN_NET, f"via {NODE_1_IP}"), NODE_1_IP, NODE_1_IP),
        (stray("0.0.0.0/0", kind="foreign-rule"), NODE_1_IP, NODE_1_IP),
        (stray("0.0.0.0/0", kind="foreign-rule", table="8"), NODE_1_IP, ""),
        (stray("10.0.0.0/8", kind="foreign-rule"), NODE_1_IP, ""),
        (stray("0.0.0.0/0", f"via {NODE_1_IP}"), NODE_1_IP, ""),
        (stray(OWN_NET, "blackhole"), NODE_1_IP, ""),
        (stray(OWN_NET, kind="route"), NODE_1_IP, ""),
        (stray(OWN_NET, kind="foreign-rule"), "", ""),
        (stray(OWN_NET, "via 172.18.0.99"), "172.18.0.99", ""),
    ],
)
def test_a_users_gateway_is_that_of_the_best_route_in_its_table(deviation, via, expected):
    others = route("0.0.0.0/0", NODE_2_IP), route("10.0.0.1/32"), route(f"{OWN_IP}/32", table="7")
    table = NODE_0, {"routes": [*others, route(OWN_NET, via)]}
    assert judged(gateway_for, ending(address=OWN_IP), deviation, table) == expected
    assert judged(gateway_for, ending(), deviation, table) == ""


def formerly_on_node_1(kind, subject):
    return history("node-1", *removed(kind, subject, subject))


@pytest.mark.parametrize(
    ("via", "later", "host", "expected"),
    [
        (NODE_1_IP, [], ON_NODE_1, Guilt.NONE),
        (NODE_1_IP, [], formerly_on_node_1("address", f"{OWN_IP}/24"), Guilt.NONE),
        (NODE_1_IP, [], formerly_on_node_1("address", "192.0.2.2/24"), Guilt.POSSIBLE),
        (NODE_1_IP, [], formerly_on_node_1("route", f"{OWN_IP}/32"), Guilt.POSSIBLE),
        (NODE_1_IP, [], deviating(NODE_1, OTHER_ADDRESS), Guilt.POSSIBLE),
        (NODE_2_IP, [step(NODE_1, "receive")], ON_NODE_1, Guilt.NONE),
        (NODE_2_IP, [unresolved(NODE_0, NODE_2_IP)], ON_NODE_1, Guilt.NONE),
        (NODE_2_IP, [unresolved(NODE_0, NODE_2_IP, mac="mac")], ON_NODE_1, Guilt.POSSIBLE),
        (NODE_2_IP, [unresolved(NODE_2, OWN_IP)], ON_NODE_1, Guilt.POSSIBLE),
        ("172.18.0.99", [], ON_NODE_1, Guilt.LIKELY),
    ],
)
def test_a_route_that_leads_to_the_users_address_is_not_blamed(via, later, host, expected):
    failed = ending(lookup(OWN_NET, via), *later, address=OWN_IP)
    table = NODE_0, {"routes": [route(OWN_NET, via)]}
    assert judged(guilt_of, failed, stray(OWN_NET, f"via {via}"), table, host) is expected


# Other routes that help or harm


@pytest.mark.parametrize(
    ("prefix", "device", "master", "options", "is_stray"),
    [
        (f"{CLIENT_IP}/32", "veth-client", "", "", False),
        (f"{CLIENT_IP}/32", "veth-client", "cni0", "", True),
        (f"{CLIENT_IP}/32", "veth-client", "", " mtu 100", True),
        (f"{CLIENT_IP}/32", "veth-other", "", "", True),
        (f"{WEB_IP}/32", "veth-client", "", "", True),
        ("10.244.0.9/32", "veth-client", "", "", True),
    ],
)
def test_a_plain_route_to_a_pods_own_veth_is_not_stray(prefix, device, master, options, is_stray):
    failed = ending(lookup(prefix), address=prefix.removesuffix("/32"))
    deviation = stray(prefix, f"{prefix} dev {device}{options}", device=device)
    guilt = judged(guilt_of, failed, deviation, (NODE_0, device, {"master": master}))
    assert guilt is (Guilt.LIKELY if is_stray else Guilt.NONE)


@pytest.mark.parametrize(
    ("network", "address", "later", "expected"),
    [
        ("custom", WEB_IP, [NODE_2], Guilt.NONE),
        ("flannel", WEB_IP, [NODE_2], Guilt.LIKELY),
        ("custom", OWN_IP, [NODE_2], Guilt.LIKELY),
        ("custom", WEB_IP, [], Guilt.LIKELY),
        ("custom", WEB_IP, [NODE_2, NODE_0, NODE_2], Guilt.LIKELY),
    ],
)
def test_a_route_may_supplement_a_users_protocol(network, address, later, expected):
    hops = [step(place, "receive", detail=str(number)) for number, place in enumerate(later)]
    failed = ending(lookup(f"{address}/32"), *hops, address=address)
    assert judged(guilt_of, failed, stray(f"{address}/32"), network=network) is expected


@pytest.mark.parametrize(
    "choice",
    [[lookup(SUBNET, NODE_1_IP)], [lookup(SUBNET), step(NODE_0, "fdb", next_hop=NODE_1_IP)]],
)
def test_a_route_that_leads_a_tunnel_into_itself_is_blamed(choice):
    failed, to_endpoint = ending(*choice, drop(NODE_0, "loop")), stray(f"{NODE_1_IP}/32")
    assert judged(guilt_of, failed, to_endpoint) is Guilt.LIKELY
    assert judged(guilt_of, failed, stray(f"{NODE_2_IP}/32")) is Guilt.NONE
    assert judged(guilt_of, failed, to_endpoint | {"kind": "route"}) is Guilt.NONE
    assert judged(guilt_of, ending(*choice), to_endpoint) is Guilt.NONE


@pytest.mark.parametrize(("event", "expected"), [("encap", Guilt.CERTAIN), ("route", Guilt.NONE)])
def test_the_ttl_of_a_tunnel_is_that_of_the_node_that_encapsulates(event, expected):
    failed = ending(step(NODE_0, event, outer=IPIP), drop(NODE_2, "ttl_expired", outer=IPIP))
    ttl = mismatch("sysctl", "net.ipv4.ip_default_ttl", wanted="64", found="1")
    assert judged(guilt_of, failed, ttl) is expected


# Several suspects

NO_ROUTE = ending(drop(NODE_0, "no_route"))
FLOW = Flow("node-0", CLIENT_IP, WEB_IP, 80, "tcp", full_size=False)
SUSPECTS = (
    deviating(
        NODE_0,
        mismatch("route", SUBNET),
        mismatch("route", "0.0.0.0/0"),
        mismatch("device", "flannel.1", aspect="down", device="flannel.1"),
    ),
    history(
        "node-0",
        command("old", 30, effect("route", SUBNET, before="route")),
        command("new", 20, effect("route", "0.0.0.0/0", before="default")),
        command("unlikely", 10, effect("device", "flannel.1", "up", "down")),
    ),
)


def test_only_rival_changes_get_trials_the_newest_first():
    attempts = [attempt(NO_ROUTE, client=Client("client", "node-0", "")), attempt(NO_ROUTE)]
    trials = trials_for(attempts, scene(*SUSPECTS))
    assert [key.command for key in trials] == [("unlikely",), ("new",), ("old",)]
    assert list(trials.values()) == [[FLOW]] * 3
    known, unknown = mismatch("route", SUBNET), mismatch("route", "10.0.0.0/8")
    assert trials_for(attempts, scene(*SUSPECTS, deviating(NODE_0, known))) == {}
    assert len(trials_for(attempts, scene(*SUSPECTS, deviating(NODE_0, known, unknown)))) == 1


@pytest.mark.parametrize(
    ("repairs", "blamed"),
    [
        ({}, "new"),
        ({"new": False}, "old"),
        ({"new": False, "old": False}, "new"),
        ({"new": False, "old": True}, "old"),
        ({"old": True}, "new"),
        ({"old": True, "unlikely": True}, "unlikely"),
    ],
)
def test_trials_come_before_guilt_and_guilt_before_age(repairs, blamed):
    keys = {key.command[0]: key for key in trials_for([attempt(NO_ROUTE)], scene(*SUSPECTS))}
    results = {(FLOW, keys[name]): result for name, result in repairs.items()}
    loss = loss_of(NO_ROUTE, scene(*SUSPECTS, undo_repairs=results))
    assert prime_suspect(attempt(NO_ROUTE), loss).origin.key == keys[blamed]


def test_a_sysctl_that_is_back_at_its_default_is_a_suspect_if_a_user_had_set_it():
    failed = attempt(ending(drop(NODE_0, "not_forwarding")))
    reset = removed("sysctl", "net.ipv4.ip_forward", "1", after="0")
    assert explain_deviation(failed, scene(history("node-0", *reset))).kind == "not-forwarding"
    assert explain_deviation(failed, scene(history("node-0", reset[-1]))) is None


# Firewalls

DENIED = filtered(NODE_0, rule())
DEFAULT_DENY = mismatch("default-deny", "filter FORWARD", wanted="1", repair="iptables -I FORWARD")
FIREWALL = command("deny", 50, effect("rule", "filter/FORWARD", after="-A FORWARD -j DROP"))


def behind_firewall(failed, *commands, deviations=(), state=None, **fields):
    changes = deviating(NODE_0, DEFAULT_DENY, *deviations), history("node-0", FIREWALL, *commands)
    return explain_deviation(attempt(failed), scene(*changes, ("node-0", state or {}), **fields))


@pytest.mark.parametrize(("age_s", "is_blamed"), [(49, True), (50, False)])
def test_a_route_that_leads_to_a_firewall_is_blamed_only_if_it_is_newer(age_s, is_blamed):
    added = command("add", age_s, effect("route", SUBNET, after="route"))
    finding = behind_firewall(ending(lookup(SUBNET), DENIED), added, deviations=[stray(SUBNET)])
    assert ("stray route" if is_blamed else "firewall drops") in finding.cause


def test_a_firewall_gets_no_exception_for_packets_that_used_to_be_redirected():
    redirection = removed("rule", "nat/PREROUTING", "-A PREROUTING -j REDIRECT")
    assert behind_firewall(ending(DENIED, address=NODE_0_IP), *redirection).kind == "rules-mismatch"
    by_other_rule = ending(filtered(NODE_0, rule(number=2)), address=NODE_0_IP)
    assert behind_firewall(by_other_rule, *redirection).kind == "firewall-drop"


@pytest.mark.parametrize(
    ("target", "address", "port", "age_s", "kind"),
    [
        ("DNAT", WEB_IP, 80, 50, "foreign-nat"),
        ("DNAT", WEB_IP, 80, 51, "firewall-drop"),
        ("DNAT", NODE_0_IP, 80, 10, "firewall-drop"),
        ("RETURN", WEB_IP, 80, 10, "firewall-drop"),
        ("RETURN", SERVICE_IP, 80, 10, "service-bypassed"),
        ("RETURN", NODE_0_IP, 30080, 10, "service-bypassed"),
    ],
)
def test_a_newer_nat_rule_that_leads_to_a_firewall_is_blamed(target, address, port, age_s, kind):
    matched = step(NODE_0, "rule", rule=rule(target, table="nat", chain="PREROUTING"))
    after = step(NODE_0, "dnat" if target == "DNAT" else "route")
    added = command(
        "add", age_s, effect("rule", "nat/PREROUTING", after=f"-A PREROUTING -j {target}")
    )
    failed = ending(matched, after, DENIED, address=address, port=port)
    assert behind_firewall(failed, added).kind == kind


def test_a_stopped_kube_proxy_explains_an_untranslated_packet_at_a_firewall():
    stopped = {"daemon_faults": [build.daemon_fault("kube-proxy")]}
    assert (
        behind_firewall(ending(DENIED, address=SERVICE_IP), state=stopped).kind == "daemon-stopped"
    )
    assert behind_firewall(ending(DENIED), state=stopped).kind == "firewall-drop"


@pytest.mark.parametrize(
    ("effects", "text"),
    [
        ([effect("rule", "filter/a", after="-A a -j DROP")], "added the rule '-A a -j DROP'"),
        ([effect("set", "peers", before=CLIENT_IP)], f"removed {CLIENT_IP} from the ipset peers"),
        ([effect("set", "banned", after=CLIENT_IP)], f"added {CLIENT_IP} to the ipset banned"),
        (
            [effect("rule", "filter/a", old) for old in ("-N a", "-A a -j LOG", "-A a -j ACCEPT")],
            "removed '-A a -j ACCEPT' and 1 more",
        ),
    ],
)
def test_the_edit_without_which_a_firewall_would_accept_the_packet_is_undone(effects, text):
    edit = command("edit", 10, *effects)
    blocking = {("node-0", packet_of(DENIED)): edit}
    finding = behind_firewall(ending(DENIED), edit, blocking_changes=blocking)
    assert finding.cause.endswith(f", because 'edit' {text}.")
    assert finding.remedy.endswith("podwire exec node-0 -- undo edit")


def test_a_drop_is_as_old_as_the_change_that_causes_it_or_else_as_its_rule():
    policy = command("policy", 20, effect("rule", "filter/FORWARD", after="-P FORWARD DROP"))

    def age_s(matched, **fields):
        evidence = scene(history("node-0", FIREWALL, policy), **fields)
        return age_of_drop(place_at(evidence, "node-0"), filtered(NODE_0, matched), evidence)

    assert age_s(rule()) == 50
    assert age_s(rule(number=0)) == 20
    assert age_s(rule(table="mangle")) == math.inf
    assert age_s(rule(), blocking_changes={("node-0", packet_of(DENIED)): command("edit", 5)}) == 5
