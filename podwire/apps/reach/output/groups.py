"""Groups connections into "these clients reach these targets", without losing any; pure.

Connections with the same ports, verdict and remarks form a matrix of clients and targets.  A
``Group`` is a rectangle in it, and the groups cover each connection exactly once.  Targets that
have the same clients share a rectangle; so do clients that have the same targets, if that gives
fewer rectangles.

Some pairs are never probed, such as a single pod and itself, or a workload and its own Service.
They would cut "everyone reaches everyone" into one rectangle for each target.  A rectangle may
therefore span these *exempt* pairs, and says nothing about them.

A set of ends is an integer with one bit for each end, so that millions of connections stay cheap.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.core.ranges import Ranges
    from podwire.apps.reach.core.report import Connection, Verdict

# Services whose ports differ in at least this many ways share a group if all their ports are open.
MIN_PORT_SETS: Final = 3
# An end is compared with this many of the latest rectangles, besides those that match it exactly.
MAX_CANDIDATES: Final = 32


class Label(NamedTuple):
    """What the connections of a group share; ``ports`` is None for every port of each Service."""

    ports: Ranges | None
    verdict: Verdict
    depends_on_plugin: bool
    via: str = ""


class Side(NamedTuple):
    """The clients or the targets of a group.

    The ``optional`` ends form only exempt pairs with the other side, so a name may include them.
    """

    members: tuple[str, ...]
    optional: frozenset[str] = frozenset()


class Group(NamedTuple):
    """A connection from each source to each target, except for the exempt pairs."""

    sources: Side
    targets: Side
    label: Label


class _Relation:
    """Pairs of ends, as the sources of each target and the targets of each source."""

    def __init__(self) -> None:
        self.sources_of: dict[int, int] = defaultdict(int)
        self.targets_of: dict[int, int] = defaultdict(int)

    def add(self, source: int, target: int) -> None:
        self.sources_of[target] |= 1 << source
        self.targets_of[source] |= 1 << target


@dataclass
class _Rectangle:
    """Ends that all have the peers in ``required``, and could be given those in ``allowed``."""

    ends: int
    required: int
    allowed: int

    def accepts(self, required: int, allowed: int) -> bool:
        return not (self.required | required) & ~(self.allowed & allowed)


def grouped(
    connections: Sequence[Connection],
    exempt: Iterable[tuple[str, str]],
    service_ports: Mapping[str, Ranges],
) -> list[Group]:
    """Return sorted groups that cover each connection once; no connection may be ``exempt``."""
    exempt = list(exempt)
    ends = {row.source for row in connections} | {row.target for row in connections}
    for pair in exempt:
        ends.update(pair)
    cover = _Cover(sorted(ends), exempt)

    # Without this step, "everyone reaches every Service" would take a line for each port.
    whole = [row for row in connections if row.numbers == service_ports.get(row.target)]
    groups = []
    # For each Service, the sources that these groups cover.
    covered: dict[str, list[frozenset[str]]] = defaultdict(list)
    for group in cover.groups(whole, with_ports=False):
        if len({service_ports[target] for target in group.targets.members}) >= MIN_PORT_SETS:
            groups.append(group)
            sources = frozenset(group.sources.members)
            for target in group.targets.members:
                covered[target].append(sources)

    remaining = []
    for row in connections:
        is_whole = row.target in covered and row.numbers == service_ports[row.target]
        if not is_whole or not any(row.source in sources for sources in covered[row.target]):
            remaining.append(row)
    groups += cover.groups(remaining, with_ports=True)
    return sorted(groups, key=_order)


def _order(group: Group) -> tuple[object, ...]:
    """Sort the groups with the most clients first, because they concern the most readers."""
    sources, targets, label = group
    return -len(sources.members), sources.members, targets.members, label.ports or ()


class _Cover:
    """Finds the rectangles among a fixed list of ends."""

    def __init__(self, ends: Sequence[str], exempt: Iterable[tuple[str, str]]) -> None:
        self._ends = ends
        self._index = {end: index for index, end in enumerate(ends)}
        self._exempt = _Relation()
        for source, target in exempt:
            self._exempt.add(self._index[source], self._index[target])

    def groups(self, connections: Iterable[Connection], *, with_ports: bool) -> Iterator[Group]:
        relations: dict[Label, _Relation] = defaultdict(_Relation)
        for row in connections:
            ports = row.numbers if with_ports else None
            label = Label(ports, row.verdict, row.depends_on_plugin, row.via)
            relations[label].add(self._index[row.source], self._index[row.target])
        for label, relation in relations.items():
            by_target = _rectangles(relation.sources_of, self._exempt.sources_of)
            by_source = _rectangles(relation.targets_of, self._exempt.targets_of)
            if len(by_source) < len(by_target):
                for rectangle in by_source:
                    sources, targets = self._sides(rectangle)
                    yield Group(sources, targets, label)
            else:
                for rectangle in by_target:
                    targets, sources = self._sides(rectangle)
                    yield Group(sources, targets, label)

    def _sides(self, rectangle: _Rectangle) -> tuple[Side, Side]:
        """Return the ends of a rectangle, and their peers."""
        optional = frozenset(self._names(rectangle.allowed & ~rectangle.required))
        return Side(self._names(rectangle.ends)), Side(self._names(rectangle.required), optional)

    def _names(self, bits: int) -> tuple[str, ...]:
        names = []
        while bits:
            lowest = bits & -bits
            names.append(self._ends[lowest.bit_length() - 1])
            bits ^= lowest
        return tuple(names)


def _rectangles(peers_of: Mapping[int, int], exempt_of: Mapping[int, int]) -> list[_Rectangle]:
    """Put each end into the first rectangle that has its peers, apart from exempt ones."""
    rectangles: list[_Rectangle] = []
    by_peers: dict[int, _Rectangle] = {}
    for end, required in sorted(peers_of.items()):
        allowed = required | exempt_of.get(end, 0)
        exact = [by_peers[peers] for peers in (allowed, required) if peers in by_peers]
        for rectangle in (*exact, *rectangles[-MAX_CANDIDATES:]):
            # Without a common peer, "a -> b" and "b -> a" would become the obscure "a, b -> a, b".
            if rectangle.required & required and rectangle.accepts(required, allowed):
                break
        else:
            rectangle = _Rectangle(ends=0, required=required, allowed=allowed)
            rectangles.append(rectangle)
        rectangle.ends |= 1 << end
        rectangle.required |= required
        rectangle.allowed &= allowed
        by_peers[required] = by_peers[allowed] = rectangle
    return rectangles
