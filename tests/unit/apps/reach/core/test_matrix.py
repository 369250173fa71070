"""The matrix finds with few probes what one probe for each pair and port would find."""

from __future__ import annotations

import random
from itertools import chain, product
from typing import TYPE_CHECKING, NamedTuple

import pytest

from podwire.apps.reach.core.conditions import Condition, Side
from podwire.apps.reach.core.ends import End, EndLocation, routes
from podwire.apps.reach.core.influence import Doubt
from podwire.apps.reach.core.matrix import Matrix, Passage
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    SCTP_PORTS,
    Ranges,
    one_port,
    port_number,
    ports,
)
from tests.support.reach.ends import condition, outside, pod, tcp

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.apps.reach.core.matrix import Probe, Result

NUMBERS = [port_number(name, n) for name in ("tcp", "udp") for n in (1, *range(9, 17), 65535)]


class FirewallRule(NamedTuple):
    allows: bool
    peers: range
    protocol: str
    ports: range

    def matches(self, peer: int, number: int) -> bool:
        if peer not in self.peers:
            return False
        return not self.protocol or number - port_number(self.protocol, 0) in self.ports

    def condition(self) -> Condition:
        peers = Ranges.span(self.peers[0], self.peers[-1])
        if not self.protocol:
            return Condition(peers, (), False)
        named = ports(self.protocol), ports(self.protocol, self.ports[0], self.ports[-1])
        return Condition(peers, named, False)


class NaiveNetwork:
    """Random pods, a node and an outside host, with a first-match list of rules for each pod."""

    def __init__(self, rng: random.Random) -> None:
        pods = [pod(address, node=rng.choice("ab")) for address in range(1, 5)]
        pods[0].locations.append(EndLocation("b", 100))
        self.ends = [pod(5, hostNetwork=True), *pods, outside(6)]
        self.rules: dict[tuple[End, str], list[FirewallRule]] = {}
        for end, direction in product(pods, ("ingress", "egress")):
            if rng.random() < 0.7:
                rules = [self._random_rule(rng) for _ in range(rng.randint(0, 3))]
                self.rules[end, direction] = rules
                setattr(end, direction, Side(tuple(rule.condition() for rule in rules)))

    @staticmethod
    def _random_rule(rng: random.Random) -> FirewallRule:
        first_peer, first_port = rng.randint(1, 6), rng.randint(10, 13)
        return FirewallRule(
            allows=rng.random() < 0.8,
            peers=range(first_peer, first_peer + rng.randint(1, 4)),
            protocol=rng.choice(("", "tcp", "tcp", "udp")),
            ports=range(first_port, first_port + rng.randint(1, 3)),
        )

    def _allows(self, end: End, direction: str, peer: End, number: int) -> bool:
        if (end, direction) not in self.rules:
            return True
        for rule in self.rules[end, direction]:
            if rule.matches(peer.addresses[0], number):
                return rule.allows
        return False

    def send(self, source: End, goal: EndLocation, number: int) -> Result:
        [target] = [end for end in self.ends if goal in end.locations]
        if not self._allows(source, "egress", target, number):
            return "egress"
        if source.is_host and source.locations[0].node == goal.node:
            return "arrived"
        return "arrived" if self._allows(target, "ingress", source, number) else "ingress"


def surveyed(ends: list[End], send: Callable[[Probe, bool], Result]) -> Matrix:
    matrix = Matrix(ends)
    for probe in list(matrix.egress_probes()):
        matrix.add(probe, send(probe, True), is_egress=True)
    for probe in list(matrix.ingress_probes()):
        matrix.add(probe, send(probe, False), is_egress=False)
    return matrix


def arrives(probe: Probe, is_egress: bool) -> Result:
    return "arrived"


@pytest.mark.parametrize("seed", range(25))
def test_the_matrix_agrees_with_a_probe_for_each_pair_and_port(seed: int) -> None:
    network = NaiveNetwork(random.Random(seed))
    matrix = surveyed(network.ends, lambda p, _: network.send(p.source, p.goal, p.number))
    for source, target in product(network.ends, repeat=2):
        passages = matrix.between(source, target)
        for (_, goal), passage in zip(routes(source, target), passages, strict=True):
            results = {number: network.send(source, goal, number) for number in NUMBERS}
            assert passage.unknown == NONE
            for number, result in results.items():
                assert passage.open.has(number) == (result == "arrived")
                assert matrix.can_leave(source, target, number) == (result != "egress")


@pytest.mark.parametrize("seed", range(25))
def test_the_sources_of_a_group_have_the_same_results(seed: int) -> None:
    network = NaiveNetwork(random.Random(seed))
    matrix = surveyed(network.ends, lambda p, _: network.send(p.source, p.goal, p.number))
    for target in network.ends:
        groups = matrix.source_groups().toward([target])
        assert sorted(chain(*groups), key=network.ends.index) == network.ends
        for first, *others in groups:
            for source in others:
                assert matrix.between(source, target) == matrix.between(first, target)
                assert matrix.sides(source, target) == matrix.sides(first, target)


def test_only_the_sources_that_differ_get_a_separate_group() -> None:
    # A rule for nearly all pods does not make them special, but the one that it omits.
    nearly_all = (condition(Ranges.span(1, 49), tcp(80)),)
    ends = [pod(address, egress=nearly_all) for address in range(1, 51)]
    target = ends[0]
    target.ingress = Side((condition(Ranges.single(7), tcp(80)),))
    ends[8].egress = Side((*nearly_all, condition(Ranges.single(1), tcp(81))))
    ends[9].doubt = Doubt(istio_mode="sidecar")
    matrix = surveyed([*ends, outside(60)], arrives)

    groups = matrix.source_groups().toward([target], apart=[ends[19]])
    assert [group[0].addresses[0] for group in groups] == [1, 2, 7, 9, 10, 20, 60]
    assert len(matrix.source_groups().toward([ends[49]])) == 51


def test_peers_that_the_rules_treat_alike_share_their_probes() -> None:
    matrix = Matrix([pod(1), outside(2), outside(3), outside(4)])
    first_round = list(matrix.egress_probes())
    second_round = list(matrix.ingress_probes())
    assert [(e.start.address, e.goal.address, e.number, e.ports) for e in first_round] == [
        (1, 2, port_number("tcp", 1), ports("tcp")),
        (1, 2, port_number("udp", 1), ports("udp")),
    ]
    assert [(e.start.address, e.goal.address, e.ports) for e in second_round] == [
        (2, 1, ports("tcp")),
        (2, 1, ports("udp")),
    ]


def test_both_ends_of_a_range_and_each_declared_port_get_their_own_probe() -> None:
    rule = condition(ALL_ADDRESSES, ports("tcp", 10, 20))
    matrix = Matrix([pod(1, declares=(80,), ingress=(rule,)), outside(2)])
    others = ports("tcp") - ports("tcp", 10, 20) - tcp(80)
    assert {probe.ports for probe in matrix.ingress_probes()} == {
        *(tcp(10), ports("tcp", 11, 19), tcp(20), tcp(80), others, ports("udp"))
    }


def test_egress_is_probed_toward_a_pod_rather_than_a_node() -> None:
    source = pod(2)
    probes = Matrix([pod(1, hostNetwork=True), source, pod(3)]).egress_probes()
    assert {probe.goal.address for probe in probes if probe.source is source} == {3}


@pytest.mark.parametrize(
    ("egress", "ingress", "expected"),
    [
        ("arrived", "arrived", "open"),
        ("ingress", "arrived", "open"),
        ("egress", "arrived", "blocked"),
        ("arrived", "ingress", "blocked"),
        ("lost", "ingress", "unknown"),
        ("arrived", "lost", "unknown"),
        ("arrived", "egress", "unknown"),
        ("egress", "lost", "blocked"),
    ],
)
def test_a_connection_needs_both_directions_and_a_loss_elsewhere_makes_it_unknown(
    egress: Result, ingress: Result, expected: str
) -> None:
    source, target = pod(1), pod(2)
    ends = [outside(3), source, target]
    matrix = surveyed(ends, lambda _, is_egress: egress if is_egress else ingress)
    passages = {
        "open": Passage(ALL_PORTS, NONE, NONE),
        "blocked": Passage(NONE, NONE, NONE),
        "unknown": Passage(NONE, ALL_PORTS, NONE),
    }
    assert matrix.between(source, target) == [passages[expected]]


@pytest.mark.parametrize("direction", ["ingress", "egress"])
def test_sctp_ports_that_a_rule_names_are_unknown(direction: str) -> None:
    named = Condition(ALL_ADDRESSES, (SCTP_PORTS, one_port("sctp", 9)), False)
    source, target = pod(1), pod(2)
    side = Side((named, condition(ALL_ADDRESSES, tcp(80))))
    setattr(source if direction == "egress" else target, direction, side)
    assert surveyed([source, target], arrives).between(source, target) == [
        Passage(ALL_PORTS, one_port("sctp", 9), NONE)
    ]


PODS = Ranges.span(1, 2)


@pytest.mark.parametrize("direction", ["ingress", "egress"])
@pytest.mark.parametrize(
    ("conditions", "by_block"),
    [
        ([condition(PODS, is_block=True)], ALL_PORTS),
        ([Condition(PODS, (ports("udp"),), True)], ports("udp")),
        ([condition(PODS, tcp(80), tcp(81), is_block=True)], tcp(80, 81)),
        ([condition(PODS, tcp(80, 81), is_block=True), condition(PODS, tcp(81))], tcp(80)),
        ([condition(PODS, tcp(80), is_block=True), condition(ALL_ADDRESSES, tcp(80))], tcp(80)),
        ([condition(Ranges.span(3, 9), is_block=True), condition(PODS, tcp(80))], NONE),
    ],
)
def test_ports_depend_on_a_block_unless_a_selector_names_them_too(
    direction: str, conditions: list[Condition], by_block: Ranges
) -> None:
    source, target = pod(1), pod(2)
    setattr(source if direction == "egress" else target, direction, Side(tuple(conditions)))
    [passage] = surveyed([source, target], arrives).between(source, target)
    assert passage.by_block == by_block


def node(name: str, *addresses: int) -> End:
    end = pod(addresses[0], node=name, hostNetwork=True)
    end.addresses = addresses
    return end


@pytest.mark.parametrize(("peers", "probing"), [((1, 12), {"b"}), ((11, 12), {"b", "c"})])
def test_nodes_share_probes_only_if_the_rules_treat_all_their_addresses_alike(
    peers: tuple[int, int], probing: set[str]
) -> None:
    target = pod(50, ingress=(condition(Ranges.span(*peers)),))
    probes = Matrix([node("b", 1, 11), node("c", 2, 12), target]).ingress_probes()
    assert {probe.start.node for probe in probes} == probing


def test_a_node_is_probed_on_the_ports_that_are_named_for_any_of_its_addresses() -> None:
    rules = condition(Ranges.span(1, 1), tcp(80)), condition(Ranges.span(11, 11), tcp(81))
    probes = Matrix([node("b", 1, 11), pod(50, ingress=rules)]).ingress_probes()
    assert {tcp(80), tcp(81)} <= {probe.ports for probe in probes}
