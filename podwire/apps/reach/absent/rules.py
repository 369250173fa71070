"""Splits policies into rules with one subject and one peer each, and evaluates those; pure."""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents import networks
from podwire.agents.networkpolicy.core.model import Block
from podwire.agents.networkpolicy.core.outlines import (
    ACCOUNT_NAME,
    NAMESPACE_NAME,
    OF_ACCOUNT,
    OF_NAMESPACE,
    network_policy_outlines,
)
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    SCTP_PORTS,
    Ranges,
    one_port,
    ports,
    prefix,
    union,
)
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.kube.apimachinery.labels import Selector
from podwire.emulator.kube.apimachinery.names import label_value, qualified_name
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.networkpolicy.core.model import Port
    from podwire.agents.networkpolicy.core.outlines import Outline
    from podwire.apps.reach.absent.model import Pod, PortName
    from podwire.emulator.kube.apimachinery.labels import Requirement
    from podwire.emulator.kube.apimachinery.objects import Object

EVERY_POD: Final = Selector(())
# A peer such as ``app in (a, b)`` becomes one rule for each value, unless it has more than these.
MAX_SPLIT: Final = 8


class Scope(NamedTuple):
    """One direction of a layer; see ``Outline``."""

    layer: str
    direction: str


class Rule(NamedTuple):
    """Concerns some ports between the ``subject`` pods and the ``peer`` pods or ``addresses``."""

    scope: Scope
    subject: Selector
    # None for an address block, whose only peers are ``addresses``.
    peer: Selector | None
    addresses: Ranges
    numbers: Ranges
    port_names: tuple[PortName, ...] = ()
    allows: bool = True

    def has_peer(self, pod: Pod) -> bool:
        """Return whether a pod is one of its peers."""
        return self.peer is not None and self.peer.matches(pod.labels)

    def ports_at(self, named_ports: Mapping[PortName, int]) -> Ranges:
        """Return its ports at a destination that declares these names."""
        numbers = self.numbers
        for name in self.port_names:
            if name in named_ports:
                numbers |= one_port(name[0], named_ports[name])
        return numbers

    def ports_between(self, subject: Pod, peer: Pod) -> Ranges:
        """Return its ports for two pods."""
        destination = subject if self.scope.direction == "ingress" else peer
        return self.ports_at(destination.named_ports)


class Rules:
    """The rules of one input."""

    def __init__(self, objects: Iterable[Object]) -> None:
        # Every subject has an entry, even without rules.
        self.by_subject: dict[Scope, dict[Selector, list[Rule]]] = defaultdict(dict)
        self.all: list[Rule] = []
        for outline in _outlines(objects):
            scope = Scope(outline.layer, outline.direction)
            for subject in filter(_is_possible, outline.subjects):
                rules = list(_rules(outline, scope, subject))
                self.by_subject[scope].setdefault(subject, []).extend(rules)
                self.all += rules
        self._subjects: dict[tuple[Pod, Scope], list[Selector]] = {}

    def subjects(self, scope: Scope) -> Mapping[Selector, Sequence[Rule]]:
        """Return the rules of a scope by their subjects."""
        return self.by_subject.get(scope, {})

    def _selecting(self, pod: Pod, scope: Scope) -> list[Selector]:
        if (pod, scope) not in self._subjects:
            matching = [subject for subject in self.subjects(scope) if subject.matches(pod.labels)]
            self._subjects[pod, scope] = matching
        return self._subjects[pod, scope]

    def of(self, pod: Pod, scope: Scope) -> list[Rule]:
        """Return the rules of a scope that apply to a pod."""
        rules: list[Rule] = []
        for subject in self._selecting(pod, scope):
            rules += self.subjects(scope)[subject]
        return rules

    def restricted(self, pod: Pod) -> set[str]:
        """Return the directions in which a policy of any kind selects a pod."""
        return {scope.direction for scope in self.by_subject if self._selecting(pod, scope)}

    def is_unrestricted(self, pod: Pod, scope: Scope) -> bool:
        """Return whether a scope is that of NetworkPolicies, and none of them isolates a pod."""
        return not scope.layer and not self._selecting(pod, scope)

    def open_ports(self, subject: Pod, peer: Pod, scope: Scope) -> Ranges:
        """Return the ports that a scope allows, or for another layer those that it mentions."""
        if self.is_unrestricted(subject, scope):
            return ALL_PORTS
        matching = [rule for rule in self.of(subject, scope) if rule.has_peer(peer)]
        return union(rule.ports_between(subject, peer) for rule in matching)

    def admitting(self, server: Pod) -> list[Rule]:
        """Return the rules of all layers that allow ingress to a pod."""
        rules = []
        for scope in self.by_subject:
            if scope.direction == "ingress":
                rules += [rule for rule in self.of(server, scope) if rule.allows]
        return rules


def _outlines(objects: Iterable[Object]) -> Iterator[Outline]:
    for obj in objects:
        if (group_of(obj), obj["kind"]) == ("networking.k8s.io", "NetworkPolicy"):
            yield from network_policy_outlines(obj)
        elif obj["kind"].endswith("NetworkPolicy"):
            yield from networks.pinning().outlines(obj)


def _rules(outline: Outline, scope: Scope, subject: Selector) -> Iterator[Rule]:
    for written in outline.rules:
        numbers, names = _ports(written.ports)
        rule = Rule(scope, subject, None, NONE, numbers, names, outline.allows)
        for peer in written.peers:
            if peer is None:
                yield rule._replace(peer=EVERY_POD, addresses=ALL_ADDRESSES)
            elif isinstance(peer, Block):
                yield rule._replace(addresses=_block(peer.cidr) - union(map(_block, peer.excepted)))
            else:
                for alternative in filter(_is_possible, _split(peer)):
                    yield rule._replace(peer=alternative)


def _ports(written: Sequence[Port]) -> tuple[Ranges, tuple[PortName, ...]]:
    """Return the numbers and the names among a rule's ports."""
    if not written:
        return ALL_PORTS | SCTP_PORTS, ()
    numbers, names = NONE, set()
    for port in written:
        if isinstance(port.port, str):
            names.add((port.protocol, port.port))
        elif port.port is None:
            numbers |= ports(port.protocol)
        else:
            numbers |= ports(port.protocol, port.port, port.last or port.port)
    return numbers, tuple(sorted(names))


def _block(cidr: str) -> Ranges:
    return NONE if ":" in cidr else prefix(*Prefix.parse(cidr, strict=False))


def _split(selector: Selector) -> list[Selector]:
    """Return a selector for each combination of the values that a selector accepts."""
    choices = []
    for term in selector.requirements:
        if term.operator == "in":
            choices.append([term._replace(values=(value,)) for value in term.values])
        else:
            choices.append([term])
    if math.prod(map(len, choices)) > MAX_SPLIT:
        return [selector]
    return [Selector(terms) for terms in itertools.product(*choices)]


def _is_possible(selector: Selector) -> bool:
    """Return False if a selector demands an invalid label, which Calico's syntax permits."""
    return all(map(_is_valid, selector.requirements))


def _is_valid(term: Requirement) -> bool:
    if term.operator not in ("in", "exists") or term.key in (NAMESPACE_NAME, ACCOUNT_NAME):
        return True
    key = term.key.removeprefix(OF_NAMESPACE).removeprefix(OF_ACCOUNT)
    return not qualified_name(key) and not (term.values and all(map(label_value, term.values)))
