"""The iptables rules and IP sets of NetworkPolicies, and how they get into a kernel."""

from __future__ import annotations

import random
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.networkpolicy.core.policies import IpSet, Layout, Pod, Rules, compile_policies
from podwire.agents.networkpolicy.core.policy_table import PolicyTable
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from tests.support.networks.policy_flows import expression, match, network_policy

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

Object = dict[str, Any]
LAYOUT = Layout("npc", "br0", "NPC", "npc-", last_hooks=("-i br0 -j ACCEPT",))
NAMESPACES = {"shop": {"team": "a"}, "bank": {"team": "b"}}
PODS = [
    Pod("shop", "web", "10.0.0.1", True, {"app": "web"}, {"http": ("tcp", 80)}),
    Pod("shop", "api", "10.0.0.2", True, {"app": "api"}, {"http": ("udp", 81)}),
    Pod("shop", "far", "10.0.1.3", False, {"app": "web"}, {"http": ("tcp", 82)}),
    Pod("bank", "vault", "10.0.0.4", True, {"app": "web"}, {}),
]
WEB = match(app="web")
TO_WEB = "-m set --match-set {10.0.0.1} dst"
FROM_WEB = "-m set --match-set {10.0.0.1} src"
MARK = "-j MARK --set-xmark 0x40000/0x40000"


def compiled(*policies: Object, layout: Layout = LAYOUT, pods: list[Pod] = PODS) -> Rules:
    return compile_policies(layout, policies, pods, NAMESPACES)


def accepting(**spec: Any) -> list[str]:
    """Return the rules of a policy for ``web`` without comments, with the members of each set."""
    rules = compiled(network_policy(podSelector=WEB, **spec))
    lines = []
    for line in rules.text.splitlines():
        if "--comment" in line:
            line = re.sub(' -m comment --comment "[^"]*"', "", line)
            for name, ip_set in rules.sets.items():
                line = line.replace(name, "{" + " ".join(sorted(ip_set.members)) + "}")
            lines.append(line)
    return lines


def comments(*policies: Object) -> list[str]:
    return re.findall('--comment "(.*)"', compiled(*policies).text)


def test_only_the_selected_pods_of_this_node_are_isolated_in_each_direction() -> None:
    sets = compiled(
        network_policy("a", podSelector=WEB, policyTypes=["Ingress", "Egress"]),
        network_policy("b", namespace="bank"),
    ).sets
    assert sets["npc-isolated-ingress"] == IpSet("hash:ip", frozenset({"10.0.0.1", "10.0.0.4"}))
    assert sets["npc-isolated-egress"] == IpSet("hash:ip", frozenset({"10.0.0.1"}))


def test_a_policy_without_pods_on_this_node_adds_nothing() -> None:
    assert compiled(network_policy(podSelector=match(app="db"), ingress=[{}])) == compiled()


@pytest.mark.parametrize(
    ("peer", "source"),
    [
        ({"podSelector": WEB}, "-m set --match-set {10.0.0.1 10.0.1.3} src"),
        ({"namespaceSelector": match(team="b")}, "-m set --match-set {10.0.0.4} src"),
        ({"ipBlock": {"cidr": "10.0.0.0/8"}}, "-s 10.0.0.0/8"),
        (
            {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}},
            "-s 10.0.0.0/8 -m set ! --match-set {10.1.0.0/16} src",
        ),
    ],
)
def test_a_peer_is_the_source_of_ingress_and_the_destination_of_egress(
    peer: Object, source: str
) -> None:
    destination = source.replace("src", "dst").replace("-s ", "-d ")
    assert accepting(ingress=[{"from": [peer]}], egress=[{"to": [peer]}]) == [
        f"-A NPC-INGRESS {source} {TO_WEB} -j ACCEPT",
        f"-A NPC-EGRESS-CUSTOM {FROM_WEB} {destination} {MARK}",
    ]


def test_each_port_gets_one_rule() -> None:
    ports = [{"port": 80}, {"port": 1, "endPort": 9}, {"protocol": "UDP"}, {"port": 80}]
    assert accepting(ingress=[{"ports": ports}]) == [
        f"-A NPC-INGRESS -p tcp {TO_WEB} -m tcp --dport 80 -j ACCEPT",
        f"-A NPC-INGRESS -p tcp {TO_WEB} -m tcp --dport 1:9 -j ACCEPT",
        f"-A NPC-INGRESS -p udp {TO_WEB} -j ACCEPT",
    ]


def test_a_named_port_is_the_number_that_each_destination_declares_for_the_protocol() -> None:
    rule = {"ports": [{"port": "http"}, {"port": "http", "protocol": "UDP"}]}
    start = f"-A NPC-EGRESS-CUSTOM {FROM_WEB} -m set --match-set"
    assert accepting(egress=[rule]) == [
        f"{start} {{10.0.0.1,tcp:80 10.0.1.3,tcp:82}} dst,dst {MARK}",
        f"{start} {{10.0.0.2,udp:81}} dst,dst {MARK}",
    ]


def test_comments_describe_both_ends_in_the_order_of_the_policies_names() -> None:
    selector = match(b="2", a="1") | expression("c", "In", "3")
    peers = [{"namespaceSelector": selector}, {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["x"]}}]
    own = "pods: namespace: shop, selector: app=web"
    assert comments(
        network_policy("b", podSelector=WEB, ingress=[{"from": peers}]),
        network_policy("a", podSelector=WEB, egress=[{}]),
        network_policy("c", "bank", ingress=[{}]),
    ) == [
        "anywhere -> pods: namespace: bank, selector:  (ingress)",
        f"{own} -> anywhere (egress)",
        "pods: namespace: selector: a=1,b=2,{key: c, operator: In, values: [3]}, selector:  -> "
        f"{own} (ingress)",
        f"cidr: 10.0.0.0/8 except [x] -> {own} (ingress)",
    ]


def test_comments_and_names_of_sets_keep_to_the_kernels_limits() -> None:
    policy = network_policy(podSelector=expression("a", "NotIn", "x" * 300), ingress=[{}])
    assert [len(each) for each in comments(policy)] == [255]
    [short] = compiled(policy).sets.keys() - compiled().sets.keys()
    assert re.fullmatch("npc-[0-9a-f]{24}", short)
    layout = LAYOUT._replace(set_prefix="a-long-prefix-")
    assert max(map(len, compiled(policy, layout=layout).sets)) == 31


def test_the_order_of_a_selectors_fields_does_not_change_the_rules() -> None:
    term = {"key": "app", "operator": "Exists"}
    one, other = (
        compiled(network_policy(podSelector={"matchExpressions": [fields]}, ingress=[{}]))
        for fields in (term, dict(reversed(term.items())))
    )
    assert one == other


def test_the_rules_stay_the_same_while_pods_come_and_go() -> None:
    policy = network_policy(podSelector=WEB, ingress=[{"from": [{"podSelector": {}}]}])
    many, few = compiled(policy), compiled(policy, pods=PODS[:1])
    assert many.text == few.text
    assert many.sets != few.sets


def test_ipv6_has_separate_sets_and_always_allows_neighbor_discovery() -> None:
    assert LAYOUT.of(4) == LAYOUT
    assert LAYOUT.of(6) == LAYOUT._replace(set_prefix="npc6-", version=6)
    text = compiled(layout=LAYOUT.of(6)).text
    assert re.findall(r"-A (\S+) .*--icmpv6-type (\d+) -j (\w+)", text) == [
        ("NPC", "135", "ACCEPT"),
        ("NPC", "136", "ACCEPT"),
        ("NPC-EGRESS", "135", "RETURN"),
        ("NPC-EGRESS", "136", "RETURN"),
    ]


# The kernel

HOOKS = ["-i br0 -j NPC-EGRESS", "-o br0 -j NPC", "-o br0 -j DROP", "-i br0 -j ACCEPT"]
ALLOW_ALL = network_policy(podSelector=WEB, ingress=[{}])


@pytest.fixture
def linux() -> NetNs:
    return Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root


def rules_in(linux: NetNs, chain: str) -> list[str]:
    lines = run_iptables(linux.netfilter, ["-S", chain]).stdout.splitlines()[1:]
    return [line.removeprefix(f"-A {chain} ") for line in lines]


def test_the_hooks_move_back_to_the_front_without_duplicates(linux: NetNs) -> None:
    table = PolicyTable(linux, LAYOUT)
    table.apply(compiled())
    linux.netfilter.restore("*filter\n-I FORWARD 2 -i a -j ACCEPT\n-A FORWARD -j DROP\nCOMMIT\n")
    table.apply(compiled())
    assert rules_in(linux, "FORWARD") == [*HOOKS, "-i a -j ACCEPT", "-j DROP"]


def test_hooks_that_are_in_front_keep_their_counters(linux: NetNs) -> None:
    table = PolicyTable(linux, LAYOUT)
    table.apply(compiled())
    linux.netfilter.restore("*filter\n-A FORWARD -j DROP\nCOMMIT\n")
    counter = linux.netfilter.table("filter").present["FORWARD"].rules[0].counter
    table.apply(compiled())
    assert linux.netfilter.table("filter").present["FORWARD"].rules[0].counter is counter


def test_unchanged_rules_are_written_again_only_after_an_invalidation(linux: NetNs) -> None:
    table = PolicyTable(linux, LAYOUT)
    table.apply(compiled(ALLOW_ALL))
    run_iptables(linux.netfilter, ["-F", "NPC-INGRESS"])
    table.apply(compiled(ALLOW_ALL))
    assert rules_in(linux, "NPC-INGRESS") == []
    table.invalidate()
    table.apply(compiled(ALLOW_ALL))
    assert len(rules_in(linux, "NPC-INGRESS")) == 1


def test_the_sets_of_other_programs_stay(linux: NetNs) -> None:
    linux.netfilter.sets.create("other", "hash:ip")
    table = PolicyTable(linux, LAYOUT)
    table.apply(compiled(ALLOW_ALL))
    table.apply(compiled())
    assert {each.name for each in linux.netfilter.sets} == {"other", *compiled().sets}


def test_the_reported_chains_are_those_of_the_last_successful_apply(linux: NetNs) -> None:
    table = PolicyTable(linux, LAYOUT)
    assert table.chains() == []
    table.apply(compiled(ALLOW_ALL))
    assert [(each.table, each.name, each.size, each.version) for each in table.chains()] == [
        ("filter", name, len(rules_in(linux, name)), 4)
        for name in ("NPC", "NPC-EGRESS", "NPC-INGRESS")
    ]
    with pytest.raises(UsageError):
        table.apply(Rules({}, "*filter\n-A MISSING -j DROP\nCOMMIT\n"))
    assert table.chains() == []
