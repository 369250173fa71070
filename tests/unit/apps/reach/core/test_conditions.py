"""The peers and ports that a pod's iptables rules tell apart."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.networkpolicy.core.model import Policy
from podwire.apps.reach.core.conditions import Condition, Firewall, Side, whole_blocks
from podwire.apps.reach.core.ranges import ALL_ADDRESSES, SCTP_PORTS, one_port, ports
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.steps import RuleOwner
from tests.support.networks.policy_flows import network_policy
from tests.support.reach.ends import block, condition, tcp

OWN = parse_ip("10.0.0.1")
SETS = {
    "pods": ("hash:ip", ("10.0.0.2", "10.0.0.3")),
    "nets": ("hash:net", ("10.0.0.0/30",)),
    "named": ("hash:ip,port", ("10.0.0.1,tcp:80", "10.0.0.2,tcp:81", "10.0.0.2,udp:53")),
}
# As in Calico: FORWARD dispatches by device, and the chain of a device calls its policies.
CHAINS = """*filter
:dispatch - [0:0]
:to-pod - [0:0]
:from-pod - [0:0]
:to-other - [0:0]
:policy - [0:0]
:nested - [0:0]
-A FORWARD -s 1.0.0.0/8 -j dispatch
-A dispatch -o cali1 -j to-pod
-A dispatch -i cali+ -j from-pod
-A dispatch -o cali2 -j to-other
-A to-pod -p udp -m multiport --dports 4789 -j DROP
-A to-pod -j policy
-A from-pod -j policy
"""
PODS, NET = block("10.0.0.2/31"), block("10.0.0.0/8")


def side(direction: Any, *rules: str, owner: RuleOwner = RuleOwner.DAEMON) -> Side:
    netfilter = Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root.netfilter
    for name, (kind, members) in SETS.items():
        netfilter.sets.create(name, kind)
        netfilter.sets.replace(name, members)
    netfilter.restore(CHAINS + "".join(f"-A policy {rule}\n" for rule in rules) + "COMMIT\n")
    for rule in netfilter.table("filter").present["policy"].rules:
        rule.owner = owner
    return Firewall(netfilter).side(direction, "cali1", OWN)


def test_only_the_chains_of_the_pods_device_and_direction_count() -> None:
    shared = {"FORWARD", "dispatch", "policy", "nested"}
    rules = "-j nested", "-j nested"
    assert side("ingress", *rules) == Side((), frozenset({*shared, "to-pod"}))
    assert side("egress", *rules) == Side((), frozenset({*shared, "from-pod"}))


def test_the_rules_of_kube_proxy_are_no_conditions() -> None:
    assert side("ingress", "-p tcp -j ACCEPT", owner=RuleOwner.KUBE_PROXY).conditions == ()


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("-s 10.0.0.0/8", [condition(NET, is_block=True)]),
        ("! -s 10.0.0.0/8", [condition(ALL_ADDRESSES - NET)]),
        ("-d 10.0.0.0/8", []),
        ("-m set --match-set pods src", [condition(PODS)]),
        ("-m set --match-set pods dst", []),
        ("-m set --match-set nets src", [condition(block("10.0.0.0/30"))]),
        ("-s 10.0.0.0/8 -m set ! --match-set pods src", [condition(NET - PODS, is_block=True)]),
        (
            "-s 10.0.0.3 -m set --match-set pods src",
            [condition(block("10.0.0.3/32"), is_block=True)],
        ),
    ],
)
def test_the_peers_are_the_sources_of_ingress_and_the_destinations_of_egress(
    rule: str, expected: list[Condition]
) -> None:
    opposites = {"-s": "-d", "-d": "-s", "src": "dst", "dst": "src"}
    mirrored = " ".join(opposites.get(word, word) for word in rule.split())
    assert side("ingress", rule, rule).conditions == tuple(expected)
    assert side("egress", mirrored).conditions == tuple(expected)


@pytest.mark.parametrize(
    ("rule", "named"),
    [
        ("-p udp", (ports("udp"),)),
        ("-p sctp", (SCTP_PORTS,)),
        ("-p tcp -m multiport --dports 80,90:99", (ports("tcp"), tcp(80), ports("tcp", 90, 99))),
        ("-p tcp -m multiport --sports 80", (ports("tcp"),)),
        ("-m set --match-set named dst,dst", (tcp(80),)),
    ],
)
def test_a_rule_names_its_protocol_and_its_destination_ports(rule: str, named: Any) -> None:
    assert side("ingress", rule).conditions == (Condition(ALL_ADDRESSES, named, False),)


def test_a_rule_for_icmp_tells_no_ports_apart() -> None:
    assert side("ingress", "-p icmp").conditions == ()


def test_a_named_port_of_egress_is_a_condition_for_each_peer_that_declares_it() -> None:
    second = Condition(block("10.0.0.2/32"), (tcp(81) | one_port("udp", 53),), False)
    assert set(side("egress", "-m set --match-set named dst,dst").conditions) == {
        Condition(block("10.0.0.1/32"), (tcp(80),), False),
        second,
    }
    limited = side("egress", "-m set --match-set pods dst -m set --match-set named dst,dst")
    assert {each for each in limited.conditions if each.peers} == {condition(PODS), second}


def test_a_block_of_all_addresses_is_read_from_the_policy() -> None:
    everywhere = {"ipBlock": {"cidr": "0.0.0.0/0"}}
    named = [{"port": 80}, {"port": 90, "endPort": 99}, {"port": "dns", "protocol": "UDP"}]
    rules = [
        {"to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]},
        {"to": [{"podSelector": {}}, everywhere]},
        {"to": [everywhere], "ports": named},
        {},
    ]
    policies = [Policy(network_policy(egress=rules))]
    assert list(whole_blocks(policies, "ingress")) == []
    assert list(whole_blocks(policies, "egress")) == [
        Condition(ALL_ADDRESSES, (), True),
        Condition(ALL_ADDRESSES, (tcp(80) | ports("tcp", 90, 99) | ports("udp"),), True),
    ]


def test_a_side_has_blocks_if_any_condition_names_addresses() -> None:
    assert Side((condition(PODS), condition(NET, is_block=True))).has_blocks
    assert not Side((condition(PODS),)).has_blocks
