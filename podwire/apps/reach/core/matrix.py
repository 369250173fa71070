"""Finds the open ports between all pairs of ends, with few probes.

A probe for every pair of ends and every port would take far too long.  But a connection only has
to pass the source's egress rules and the target's ingress rules, and each of these treats most
peers and ports alike.  One probe can therefore answer for many.

Masks
-----
The rules of one direction of one end are a list of *conditions*, each about some peers and ports.
The *mask* of a peer has bit N set if condition N applies to the peer's address.  For a database:

    condition 0: from web and api   on TCP 5432
    condition 1: from api           on TCP 9000-9100

    peer        mask    sets of ports, with one probe for each
    web         0b01    TCP 5432; other TCP; UDP
    api         0b11    TCP 5432; TCP 9000; TCP 9001-9099; TCP 9100; other TCP; UDP
    all others  0b00    TCP; UDP

The rules cannot tell apart peers with the same mask, so these form one ``Case`` and share its
probes.  Eleven probes thus cover the database's ingress, however many peers there are.  A mask says
nothing about whether a packet passes; only the probes find that out.

Rounds
------
The first round probes each case of egress.  A packet that the target drops has still left its
source, so any peer of the case will do.  The second round probes each case of ingress.  That needs
a packet which reaches the target's rules, so it takes a source whose egress is now known to be
open.  The open ports of a pair are then those that are open in both of its cases.

    matrix = Matrix(ends)
    for probe in list(matrix.egress_probes()):
        matrix.add(probe, send(probe), is_egress=True)
    for probe in list(matrix.ingress_probes()):
        matrix.add(probe, send(probe), is_egress=False)
    matrix.between(web, database)

Usual peers
-----------
Most peers of an end have the same mask, its *usual* one, so only the other masks are stored.  If
two ends are usual peers of each other, their result depends only on their usual cases.
``SourceGroups`` uses this to answer for all such sources together, without visiting each pair.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.apps.reach.core.ends import routes
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    SCTP_PORTS,
    TCP_PORTS,
    Ranges,
    partition,
    union,
)
from podwire.apps.reach.core.source_groups import SourceGroups

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterator, Sequence

    from podwire.apps.reach.core.conditions import Condition, Side
    from podwire.apps.reach.core.ends import End, EndLocation

# Where a probe ended: at its target, in the rules of one of its ends, or anywhere else.
Result = Literal["arrived", "egress", "ingress", "lost"]
# The ports 1 and 65535 end the range of a whole protocol, which needs no probes of its ends.
_PROTOCOL_LIMITS: Final = frozenset(ALL_PORTS.limits())


@dataclass(eq=False, slots=True)
class Case:
    """The peers that one direction of an end treats alike, and what is known about them."""

    # The sets of ports that it also treats alike, and that have no probe yet.
    untested: list[Ranges] = field(default_factory=list)
    open: Ranges = NONE
    # The ports whose probe was lost outside these rules, and those of SCTP that a rule names.
    unknown: Ranges = NONE
    # The ports that only an ipBlock names for these peers.
    by_block: Ranges = NONE
    # The ports of the rules that name these peers, whatever the rules' actions are.
    named: Ranges = NONE


class Probe(NamedTuple):
    """A connection to the port ``number``, whose result applies to all ``ports`` of a case."""

    source: End
    start: EndLocation
    goal: EndLocation
    number: int
    case: Case
    ports: Ranges


class Passage(NamedTuple):
    """The result for one pair of locations; see ``Case`` for the fields."""

    open: Ranges
    unknown: Ranges
    by_block: Ranges


class Sides(NamedTuple):
    """What the rules of each end do to the connections of one pair of locations."""

    # The ports that the source's rules, and the target's, are not known to drop.
    leaves: Ranges
    enters: Ranges
    # The ports that the target admits; of those that no probe has reached, the ones that its rules
    # name.  It serves only to notice a change of these rules.
    admitted: Ranges


class _Cases:
    """The cases of one direction of one end, which are created when they are first needed."""

    def __init__(self, side: Side, addresses: Sequence[int], declared: Ranges) -> None:
        """``addresses`` are those of all ends, in ascending order."""
        self._conditions = side.conditions
        self._declared = declared
        self._usual_mask, self.unusual_masks = _masks(side.conditions, addresses)
        self._cases: dict[Hashable, Case] = {}

    @property
    def usual(self) -> Case:
        """The case of the peers whose addresses are not in ``unusual_masks``."""
        mask = self._usual_mask
        return self._cases.get(mask) or self._add(mask, mask)

    def of(self, address: int) -> Case:
        """Return the case of a peer."""
        mask = self.unusual_masks.get(address, self._usual_mask)
        return self._cases.get(mask) or self._add(mask, mask)

    def of_node(self, node: End, *, is_local: bool) -> Case:
        """Return the case of a node, which can send from any of its addresses.

        A node always reaches its own pods, so its ``is_local`` case is separate from all others.
        """
        masks = {self.unusual_masks.get(address, self._usual_mask) for address in node.addresses}
        combined = 0
        for mask in masks:
            combined |= mask
        # If the result depends on the address that the node chooses, no other node shares it.
        addresses = node.addresses if len(masks) > 1 else ()
        key = combined, is_local, addresses
        return self._cases.get(key) or self._add(key, combined)

    def _add(self, key: Hashable, mask: int) -> Case:
        applying = []
        for index, condition in enumerate(self._conditions):
            if mask & (1 << index):
                applying.append(condition)
        self._cases[key] = _new_case(applying, self._declared)
        return self._cases[key]


def _masks(conditions: Sequence[Condition], addresses: Sequence[int]) -> tuple[int, dict[int, int]]:
    """Return the most frequent mask of the sorted addresses, and the addresses with other masks."""
    # The bits that flip at each position in ``addresses``.
    flips: dict[int, int] = defaultdict(int, {len(addresses): 0})
    for index, condition in enumerate(conditions):
        for bound in condition.peers.bounds:
            flips[bisect_left(addresses, bound)] ^= 1 << index

    runs = []
    sizes: Counter[int] = Counter()
    mask = start = 0
    for position, flipped in sorted(flips.items()):
        runs.append((mask, start, position))
        sizes[mask] += position - start
        mask ^= flipped
        start = position

    [(usual, _)] = sizes.most_common(1)
    unusual: dict[int, int] = {}
    for mask, start, stop in runs:
        if mask != usual:
            unusual |= dict.fromkeys(addresses[start:stop], mask)
    return usual, unusual


def _new_case(conditions: Sequence[Condition], declared: Ranges) -> Case:
    """Return the untested case of the peers to which exactly these conditions apply."""
    named: list[Ranges] = []
    for condition in conditions:
        named += condition.ports
    # The first and the last port of each range get their own probes, and so do declared ports.
    limits: set[int] = set()
    for ports in (*named, declared):
        limits.update(ports.limits())
    single_ports = [Ranges.single(number) for number in limits - _PROTOCOL_LIMITS]
    # No SCTP packet can be sent.  Every rule for SCTP names the whole protocol, which says nothing.
    named_sctp = union(ports for ports in named if ports != SCTP_PORTS) & SCTP_PORTS
    return Case(
        untested=partition(ALL_PORTS, [*named, *single_ports, TCP_PORTS]),
        unknown=named_sctp,
        by_block=_named_only_by_blocks(conditions),
        named=union(condition.specific_ports() for condition in conditions),
    )


def _named_only_by_blocks(conditions: Sequence[Condition]) -> Ranges:
    """Return the ports that an ipBlock names for some peers, but no selector does."""
    by_block = []
    by_selector = []
    for condition in conditions:
        if condition.is_block:
            by_block.append(condition.specific_ports())
        elif condition.peers != ALL_ADDRESSES:
            by_selector.append(condition.specific_ports())
    return union(by_block) - union(by_selector)


class Matrix:
    """Plans the probes between the ends, and combines their results."""

    def __init__(self, ends: Sequence[End]) -> None:
        self._ends = ends
        distinct: set[int] = set()
        for end in ends:
            distinct.update(end.addresses)
        addresses = sorted(distinct)
        self._egress: dict[End, _Cases] = {}
        self._ingress: dict[End, _Cases] = {}
        for end in ends:
            if end.pod and not end.is_host:
                self._egress[end] = _Cases(end.egress, addresses, declared=NONE)
                self._ingress[end] = _Cases(end.ingress, addresses, declared=end.declared)
        # The case of nodes and of the outside, to which no policy applies.
        self._unfiltered = Case(open=ALL_PORTS)

        # The ends by the address that decides their masks, and the ends for which it is unusual.
        self._by_address: dict[int, list[End]] = defaultdict(list)
        self._unusual_for: dict[int, list[End]] = defaultdict(list)
        for end in ends:
            self._by_address[end.addresses[0]].append(end)
        for source, cases in self._egress.items():
            for address in cases.unusual_masks:
                self._unusual_for[address].append(source)

    def _unusual_peers(self, cases: _Cases) -> set[End]:
        peers: set[End] = set()
        for address in cases.unusual_masks:
            peers.update(self._by_address.get(address, ()))
        return peers

    def _special_sources(self, target: End) -> set[End]:
        """Return a target itself, and the ends that are its unusual peer or have it as one."""
        sources = {target, *self._unusual_for.get(target.addresses[0], ())}
        if cases := self._ingress.get(target):
            sources |= self._unusual_peers(cases)
        return sources

    def source_groups(self) -> SourceGroups:
        """Return the groups of all ends as sources; this needs the results of the first round."""
        traits: dict[End, Hashable] = {}
        for end in self._ends:
            if end.is_host:
                traits[end] = end  # Its routes and cases depend on its node.
                continue
            case = self._egress[end].usual if end.pod else self._unfiltered
            is_outside = end.pod is None
            egress = case.open, case.unknown, case.by_block
            traits[end] = egress, is_outside, end.is_stand_in, end.doubt
        return SourceGroups(traits, self._special_sources)

    def _egress_case(self, source: End, target: End) -> Case:
        cases = self._egress.get(source)
        if cases is None:
            return self._unfiltered
        return cases.of(target.addresses[0])

    def _ingress_case(self, source: End, target: End, goal: EndLocation) -> Case:
        cases = self._ingress.get(target)
        if cases is None:
            return self._unfiltered
        if source.is_host:
            return cases.of_node(source, is_local=goal.node == source.locations[0].node)
        return cases.of(source.addresses[0])

    def egress_probes(self) -> Iterator[Probe]:
        """Yield the probes of the first round."""
        # A port of a node may be a NodePort, so pods represent a case wherever they can.
        targets = sorted(self._ends, key=lambda end: end.is_host)
        positions = {target: position for position, target in enumerate(targets)}
        for source, cases in self._egress.items():
            candidates = {source, *self._unusual_peers(cases)}
            # One other peer is enough for the usual case.
            candidates.add(next((end for end in targets if end not in candidates), source))
            for target in sorted(candidates, key=positions.__getitem__):
                case = self._egress_case(source, target)
                if not case.untested:
                    continue
                for start, goal in routes(source, target):
                    untested, case.untested = case.untested, []
                    for ports in untested:
                        yield Probe(source, start, goal, ports.first, case, ports)

    def ingress_probes(self) -> Iterator[Probe]:
        """Yield the probes of the second round, once the results of the first one were added."""
        groups = self.source_groups()
        for target in self._ingress:
            for group in groups.toward([target]):
                source = group[0]
                leaving = self._egress_case(source, target).open
                if not leaving:
                    continue
                for start, goal in routes(source, target):
                    case = self._ingress_case(source, target, goal)
                    # Ports that this source cannot send to are left to another one of the case.
                    for ports in case.untested.copy():
                        if sendable := ports & leaving:
                            case.untested.remove(ports)
                            yield Probe(source, start, goal, sendable.first, case, ports)

    @staticmethod
    def add(probe: Probe, result: Result, *, is_egress: bool) -> None:
        """Record the result of a probe of the first or the second round."""
        if is_egress:
            has_passed, is_denied = result in ("arrived", "ingress"), result == "egress"
        else:
            has_passed, is_denied = result == "arrived", result == "ingress"
        if has_passed:
            probe.case.open |= probe.ports
        elif not is_denied:
            probe.case.unknown |= probe.ports

    def can_leave(self, source: End, target: End, number: int) -> bool:
        """Return whether the source's own rules let a connection pass."""
        return self._egress_case(source, target).open.has(number)

    def sides(self, source: End, target: End) -> list[Sides]:
        """Return the separate results of two ends, for each of their ``routes``."""
        egress = self._egress_case(source, target)
        sides = []
        for _, goal in routes(source, target):
            ingress = self._ingress_case(source, target, goal)
            untested = union(ingress.untested)
            enters = ingress.open | ingress.unknown | untested
            admitted = ingress.open | (untested & ingress.named)
            sides.append(Sides(egress.open | egress.unknown, enters, admitted))
        return sides

    def between(self, source: End, target: End) -> list[Passage]:
        """Return the result for each of the ``routes`` between two ends."""
        egress = self._egress_case(source, target)
        passages = []
        for _, goal in routes(source, target):
            ingress = self._ingress_case(source, target, goal)
            open_ports = egress.open & ingress.open
            # A doubt about the target does not matter for ports that are known not to leave.
            unknown = egress.unknown | (ingress.unknown & (egress.open | SCTP_PORTS))
            passages.append(Passage(open_ports, unknown, egress.by_block | ingress.by_block))
        return passages
