"""A user's iptables rule is blamed for what it did to a lost packet, with a command that helps."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.datapath.foreign_rules import (
    diverting,
    dropping,
    is_redirected,
)
from podwire.diagnosis.core.model.finding import Depth, FindingKind
from tests.support.diagnosis.evidence import mismatch
from tests.support.diagnosis.packets import (
    CLIENT,
    IPIP,
    NODE_0,
    NODE_1,
    NODE_1_IP,
    SERVICE_IP,
    SYN_ACK,
    TO_NODE_0,
    TO_NODE_1,
    TO_SERVICE,
    TO_WIRE,
    VXLAN,
    WEB,
    changed,
    deviating,
    drop,
    filtered,
    header,
    loss_of,
    lost,
    policy_drop,
    rule,
    scene,
    step,
)

ON_NODE_1 = "podwire exec node-1 --"
REPLY_FIELDS = {"direction": "reply", "header": SYN_ACK}


def dropped_by(matched, *changes, place=NODE_1, version=4, **fields):
    evidence = scene(*changes, network="flannel", version=version)
    failed = lost(*TO_NODE_1, filtered(place, matched, **fields))
    return dropping(loss_of(failed, evidence), evidence)


def test_a_dropping_rule_is_named_and_deleted():
    finding = dropped_by(rule(text='-m comment --comment "a b" -j DROP', number=2))
    assert (finding.kind, finding.depth) == (FindingKind.FIREWALL_DROP, Depth.FIREWALL)
    assert finding.cause == (
        "node-1's firewall drops TCP packets to 10.244.1.5:80 by filter FORWARD rule 2: -j DROP."
    )
    deletion = "iptables -D FORWARD -m comment --comment 'a b' -j DROP"
    assert finding.remedy == f"Remove the rule: {ON_NODE_1} {deletion}"


def test_a_dropping_policy_is_reset_in_its_table():
    remedy = dropped_by(rule(number=0, table="mangle")).remedy
    assert remedy == f"Reset the policy: {ON_NODE_1} iptables -t mangle -P FORWARD ACCEPT"


def test_only_the_drop_by_a_rule_of_the_user_is_explained():
    assert dropped_by(rule(owner="daemon")) is None
    for failed in (lost(*TO_WIRE), lost(result="not-sent")):
        assert dropping(loss_of(failed), scene()) is None


@pytest.mark.parametrize(
    ("matched", "verb"),
    [(rule("REJECT"), "rejects"), (rule(text="-m statistic --every 2 -j DROP"), "sometimes drops")],
)
def test_the_verb_says_what_the_rule_does(matched, verb):
    assert dropped_by(matched).cause.startswith(f"node-1's firewall {verb} TCP packets")


@pytest.mark.parametrize(
    ("fields", "traffic"),
    [
        ({"outer": VXLAN}, "flannel's VXLAN packets (UDP 8472)"),
        ({"outer": IPIP}, "flannel's IP in IP packets (IP protocol 4)"),
        (REPLY_FIELDS, "the TCP reply to 10.244.0.5"),
        ({"header": header(dst=NODE_1_IP, dport=30080)}, "TCP packets to the node port 30080"),
        ({"header": header(dst=NODE_1_IP)}, "TCP packets to 172.18.0.11:80"),
        ({"header": header(dport=30080)}, "TCP packets to 10.244.1.5:30080"),
        ({"header": header(dst="10.9.9.9", dport=30080)}, "TCP packets to 10.9.9.9:30080"),
    ],
)
def test_the_traffic_is_named_as_its_user_knows_it(fields, traffic):
    assert f" drops {traffic} by " in dropped_by(rule(), **fields).cause


def default_deny(table="filter", **fields):
    defaults = {"wanted": "1", "repair": "iptables -I FORWARD 1"}
    return mismatch("default-deny", f"{table} FORWARD", **defaults) | fields


ENDS = "-s 10.244.0.0/16 -d 10.244.0.0/16"


@pytest.mark.parametrize(
    ("table", "fields", "options"),
    [
        ("filter", {}, f"{ENDS} -p tcp --dport 80"),
        ("filter", {"header": header(protocol="icmp")}, f"{ENDS} -p icmp"),
        ("filter", {"header": header(protocol="icmp"), "version": 6}, f"{ENDS} -p ipv6-icmp"),
        ("filter", {"version": 6}, f"{ENDS} -p tcp --dport 80"),
        ("filter", {"outer": VXLAN, **REPLY_FIELDS}, "-p udp --dport 8472"),
        ("filter", {"outer": IPIP}, "-p 4"),
        ("filter", REPLY_FIELDS, "-m conntrack --ctstate ESTABLISHED,RELATED"),
        ("raw", REPLY_FIELDS, f"{ENDS} -p tcp --sport 80"),
    ],
)
def test_a_default_deny_stays_and_gets_an_exception_for_the_traffic(table, fields, options):
    finding = dropped_by(rule(table=table), deviating(NODE_1, default_deny(table)), **fields)
    tool = "ip6tables" if fields.get("version") == 6 else "iptables"
    insertion = f"{tool} -I FORWARD 1 {options} -j ACCEPT"
    assert finding.remedy == f"Accept this traffic: {ON_NODE_1} {insertion}"


@pytest.mark.parametrize("other", [{"wanted": "2"}, {"subject": "filter INPUT"}, {"kind": "rules"}])
def test_a_default_deny_elsewhere_does_not_keep_a_rule(other):
    finding = dropped_by(rule(), deviating(NODE_1, default_deny(**other)))
    assert finding.remedy.startswith("Remove the rule")


def blocking(node, *repairs, saved="-A FORWARD -j DROP"):
    entries = [{"rule": saved, "repair": repair} for repair in repairs]
    return node, {"blocked": entries}


def test_an_exception_that_the_machine_reports_too_is_added_once():
    denying = deviating(NODE_1, default_deny("filter"))
    exception = dropped_by(rule(), denying).remedy.partition(" -- ")[2]
    repair = f"sh -c '{exception} && other'"
    finding = dropped_by(rule(), denying, blocking("node-1", repair))
    assert finding.remedy == f"Accept this traffic: {ON_NODE_1} {repair}"


def test_the_remedy_covers_the_machines_with_an_equal_rule_its_own_first():
    changes = (
        blocking("node-0", "a"),
        blocking("node-1", "iptables -D FORWARD -j DROP", "b"),
        blocking("node-2", "c", saved="-A INPUT -j DROP"),
    )
    assert dropped_by(rule(), *changes).remedy.split(" && ")[1:] == [
        f"{ON_NODE_1} b",
        "podwire exec node-0 -- a",
    ]
    assert "&&" not in dropped_by(rule(), *changes, place=WEB).remedy


def test_equal_policies_are_covered_too_with_at_most_32_commands():
    many = blocking("node-0", *map(str, range(40)), saved="-P FORWARD DROP")
    assert len(dropped_by(rule(number=0), many).remedy.split(" && ")) == 32


# Rules that let the packet pass


def passing(verdict, event="route", *, table="nat", place=NODE_0, owner="user", **fields):
    """Return the step of a matching rule, and the next step."""
    matched = rule(verdict, table=table, chain="PREROUTING", owner=owner)
    return changed(
        [step(place, "rule", rule=matched), step(place, event, detail=verdict)], **fields
    )


def diverted(*steps, **fields):
    return diverting(loss_of(lost(*TO_NODE_0, *steps, **fields)), scene())


NO_ROUTE = drop(NODE_0, "no_route")
MARTIAN = drop(NODE_0, "martian")
BY_DAEMON = filtered(NODE_0, rule(owner="daemon"))
IN_TUNNEL = drop(NODE_0, "no_route", outer=VXLAN)
UNTRANSLATED = drop(NODE_0, "no_route", header=TO_SERVICE)


def test_a_redirection_is_named_with_its_new_destination():
    finding = diverted(*passing("DNAT", "dnat"), NO_ROUTE, address=SERVICE_IP)
    assert (finding.kind, finding.depth) == (FindingKind.FOREIGN_NAT, Depth.FIREWALL)
    assert finding.cause == (
        "node-0 redirects packets for Service web to 10.244.1.5:80 (nat PREROUTING rule 1: -j DNAT)"
        ", so packets are lost at node-0."
    )
    deletion = "podwire exec node-0 -- iptables -t nat -D PREROUTING -j DNAT"
    assert finding.remedy == f"Correct or remove the rule: {deletion}"


@pytest.mark.parametrize(
    ("steps", "effect"),
    [
        ([*passing("REDIRECT", "dnat"), NO_ROUTE], "redirects packets for 10.244.1.5 to"),
        ([*passing("DNAT"), MARTIAN], None),
        ([*passing("DNAT", "dnat", owner="daemon"), MARTIAN], None),
        ([*passing("DNAT", "dnat", place=("gone", "root")), MARTIAN], None),
        ([*passing("LOG"), MARTIAN], None),
        ([*passing("SNAT", "snat"), MARTIAN], "changes the source to 10.244.0.5"),
        ([*passing("SNAT", "snat", outer=VXLAN), IN_TUNNEL], "changes the source to 172.18.0.10"),
        ([*passing("SNAT", "snat", outer=VXLAN), NO_ROUTE], None),
        ([*passing("SNAT", "snat"), IN_TUNNEL], None),
        ([*passing("SNAT"), MARTIAN], None),
        ([*passing("ACCEPT", table="filter"), BY_DAEMON], "lets packets for 10.244.1.5 bypass"),
        ([*passing("ACCEPT", table="filter", place=CLIENT), BY_DAEMON], None),
        ([*passing("ACCEPT", table="filter"), MARTIAN], None),
        ([*passing("ACCEPT", table="filter", outer=VXLAN), BY_DAEMON], None),
        ([*passing("RETURN"), MARTIAN], "lets packets for 10.244.1.5 bypass"),
        ([*passing("MARK", table="mangle"), MARTIAN], "marks packets for 10.244.1.5"),
        ([*passing("MARK", table="mangle"), NO_ROUTE], None),
        ([*passing("MARK"), *passing("NOTRACK"), MARTIAN], "exempts packets for 10.244.1.5"),
    ],
)
def test_a_rule_is_blamed_only_if_it_can_have_changed_the_fate(steps, effect):
    finding = diverted(*steps)
    if effect is None:
        assert finding is None
    else:
        assert finding.cause.startswith(f"node-0 {effect} ")


def test_a_rule_that_keeps_a_service_from_being_translated_bypasses_it():
    finding = diverted(*passing("ACCEPT"), UNTRANSLATED, address=SERVICE_IP)
    assert finding.kind == FindingKind.SERVICE_BYPASSED
    assert finding.consequence == "the address is not translated"
    assert diverted(*passing("SNAT", "snat"), UNTRANSLATED, address=SERVICE_IP) is None
    redirected = diverted(*passing("DNAT", "dnat"), UNTRANSLATED, address=SERVICE_IP)
    assert redirected.kind == FindingKind.FOREIGN_NAT


def test_the_consequence_names_the_rules_that_drop_the_changed_packet():
    finding = diverted(*passing("SNAT", "snat"), policy_drop())
    assert (finding.kind, finding.node) == (FindingKind.FOREIGN_NAT, "node-0")
    assert finding.consequence == "node-1's rules or policies drop the packets"


def test_only_a_changed_destination_is_a_redirection():
    marked = [*TO_NODE_0, *passing("MARK")]
    assert is_redirected(loss_of(lost(*marked, *passing("DNAT", "dnat"), MARTIAN)))
    assert not is_redirected(loss_of(lost(*marked, MARTIAN)))
