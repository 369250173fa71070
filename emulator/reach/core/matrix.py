"""Finds the open ports between all pairs of ends, with few probes.

A connection must pass the source's egress rules and the target's ingress rules.  Each of those
treats many peers and ports alike, so one probe answers for all of them.  A first round of probes
tests each such case of egress.  A second round tests each case of ingress, from a source that is
known to reach it.
"""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal, NamedTuple

from podwire.emulator.reach.core.ends import routes
from podwire.emulator.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    SCTP_PORTS,
    Ranges,
    partition,
    union,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.reach.core.conditions import Condition, Side
    from podwire.emulator.reach.core.ends import End, EndLocation

# Where a probe ended: at its target, in the rules of one of its ends, or anywhere else.
Result = Literal["arrived", "egress", "ingress", "lost"]


@dataclass(eq=False, slots=True)
class Case:
    """The peers that one direction of an end treats alike, and what is known about them."""

    # The sets of ports that it also treats alike, and that have no probe yet.
    untested: list[Ranges] = field(default_factory=list)
    open: Ranges = NONE
    unknown: Ranges = NONE
    # The ports that only an ipBlock names for these peers.
    by_block: Ranges = NONE


class Probe(NamedTuple):
    """A connection to the port ``number``, whose result holds for ``ports`` of a case."""

    source: End
    start: EndLocation
    goal: EndLocation
    number: int
    case: Case
    ports: Ranges


class Passage(NamedTuple):
    """The result for one pair of places; see ``Case`` for the fields."""

    open: Ranges
    unknown: Ranges
    by_block: Ranges


class _Cases:
    """The cases of one direction of one end."""

    def __init__(self, side: Side, addresses: Sequence[int], declared: Ranges) -> None:
        """``addresses`` are those of all ends, in ascending order."""
        self._conditions, self._declared = side.conditions, declared
        # One bit for each condition that applies to the address.
        self._bits: dict[int, int] = {}
        for index, condition in enumerate(side.conditions):
            for first, last in condition.peers.spans():
                inside = addresses[bisect_left(addresses, first) : bisect_left(addresses, last + 1)]
                for address in inside:
                    self._bits[address] = self._bits.get(address, 0) | 1 << index
        self._cases: dict[object, Case] = {}

    def of(self, address: int) -> Case:
        """Return the case of a peer."""
        bits = self._bits.get(address, 0)
        return self._cases.get(bits) or self._add(bits, bits)

    def of_node(self, node: End, *, is_local: bool) -> Case:
        """Return the case of a node, which chooses among its addresses."""
        distinct, bits = {self._bits.get(each, 0) for each in node.addresses}, 0
        for each in distinct:
            bits |= each
        key = bits, is_local, node.addresses if len(distinct) > 1 else ()
        return self._cases.get(key) or self._add(key, bits)

    def _add(self, key: object, bits: int) -> Case:
        own = [each for index, each in enumerate(self._conditions) if bits >> index & 1]
        named = [ports for each in own for ports in each.ports]
        # The ends of each range get their own probes.
        limits = {n for each in (*named, self._declared) for span in each.spans() for n in span}
        limits -= {n for span in ALL_PORTS.spans() for n in span}
        sets = [*named, *(Ranges.span(n, n) for n in limits), Ranges(ALL_PORTS.bounds[:2])]
        by_block = union(_ports_of(each) for each in own if each.is_block)
        by_block -= union(_ports_of(e) for e in own if not e.is_block and e.peers != ALL_ADDRESSES)
        sctp = union(each for each in named if each != SCTP_PORTS) & SCTP_PORTS
        self._cases[key] = Case(partition(ALL_PORTS, sets), NONE, sctp, by_block)
        return self._cases[key]


def _ports_of(condition: Condition) -> Ranges:
    """Return the most specific ports of a condition; its first set is the whole protocol."""
    return union(condition.ports[1:] or condition.ports) or ALL_PORTS


class Matrix:
    """Plans the probes between the ends, and combines their results."""

    def __init__(self, ends: Sequence[End]) -> None:
        self._ends = ends
        addresses = sorted({each for end in ends for each in end.addresses})
        filtered = [each for each in ends if each.pod and not each.is_host]
        self._egress = {each: _Cases(each.egress, addresses, NONE) for each in filtered}
        self._ingress = {each: _Cases(each.ingress, addresses, each.declared) for each in filtered}
        self._unfiltered = Case(open=ALL_PORTS)

    def _egress_case(self, source: End, target: End) -> Case:
        cases = self._egress.get(source)
        return cases.of(target.addresses[0]) if cases else self._unfiltered

    def _ingress_case(self, source: End, target: End, goal: EndLocation) -> Case:
        if (cases := self._ingress.get(target)) is None:
            return self._unfiltered
        if source.is_host:
            return cases.of_node(source, is_local=goal.node == source.locations[0].node)
        return cases.of(source.addresses[0])

    def egress_probes(self) -> Iterator[Probe]:
        """Yield the first round."""
        # A port of a node may be a NodePort, so pods represent a case wherever they can.
        targets = sorted(self._ends, key=lambda each: each.is_host)
        for source in self._egress:
            for target in targets:
                case = self._egress_case(source, target)
                for start, goal in routes(source, target) if case.untested else ():
                    untested, case.untested = case.untested, []
                    yield from (Probe(source, start, goal, e.first, case, e) for e in untested)

    def ingress_probes(self) -> Iterator[Probe]:
        """Yield the second round; call it after the results of the first one were added."""
        for target in self._ingress:
            for source in self._ends:
                allowed = self._egress_case(source, target).open
                for start, goal in routes(source, target) if allowed else ():
                    case = self._ingress_case(source, target, goal)
                    for ports in [each for each in case.untested if each & allowed]:
                        case.untested.remove(ports)
                        yield Probe(source, start, goal, (ports & allowed).first, case, ports)

    @staticmethod
    def add(probe: Probe, result: Result, *, is_egress: bool) -> None:
        """Record the result of a probe of the first or the second round."""
        if result == "arrived" or (is_egress and result == "ingress"):
            probe.case.open |= probe.ports
        elif result != ("egress" if is_egress else "ingress"):
            probe.case.unknown |= probe.ports

    def can_leave(self, source: End, target: End, number: int) -> bool:
        """Return whether the source's own rules let a connection pass."""
        return self._egress_case(source, target).open.has(number)

    def between(self, source: End, target: End) -> list[Passage]:
        """Return the result for each of the ``routes`` between two ends."""
        found, leaving = [], self._egress_case(source, target)
        for _, goal in routes(source, target):
            entering = self._ingress_case(source, target, goal)
            unknown = leaving.unknown | entering.unknown & (leaving.open | SCTP_PORTS)
            by_block = leaving.by_block | entering.by_block
            found.append(Passage(leaving.open & entering.open, unknown, by_block))
        return found
