"""What each workload can reach, as the rows of a report, and the difference of two such tables."""

from __future__ import annotations

import operator
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.entrances import Entrance
from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    NONE,
    Ranges,
    address_spans,
    union,
)
from podwire.apps.reach.core.report import OUTSIDE, Connection, Verdict
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# The name of a workload or a Service, a region of outside addresses, or a Service's entrance.
Key = str | Ranges | Entrance
Pair = tuple[Key, Key]
# Each takes about 400 bytes until it is printed; 1,000 open workloads with Services have 2 million.
MAX_PAIRS: Final = 2_500_000


class Access(NamedTuple):
    """The ports on which a source reaches a target, in three degrees.

    Each degree includes the one before.  A port's verdict is that of the first degree that has it.
    """

    # "open": between all pods, and the name of a Service resolves.
    by_name: Ranges = NONE
    # "by-address": between all pods.
    for_all: Ranges = NONE
    # "partial": between at least one pair of pods.
    for_some: Ranges = NONE
    unknown: Ranges = NONE
    # The ports for which another network plugin may give another result.
    undefined: Ranges = NONE
    # The unknown ports that the enforced policies of the source, and of the target, let pass.
    leaves: Ranges = NONE
    admitted: Ranges = NONE

    def merged(self, other: Access) -> Access:
        """Return the access of two groups of pods together."""
        return Access(
            by_name=self.by_name & other.by_name,
            for_all=self.for_all & other.for_all,
            for_some=self.for_some | other.for_some,
            unknown=self.unknown | other.unknown,
            undefined=self.undefined | other.undefined,
            leaves=self.leaves | other.leaves,
            admitted=self.admitted | other.admitted,
        )

    def plus(self, other: Access) -> Access:
        """Return the access of the same pods to these ports and to those of ``other``."""
        return Access(*(mine | theirs for mine, theirs in zip(self, other, strict=True)))

    def may_reach(self, number: int) -> bool:
        """Return whether a port is open for some pods, or unknown."""
        return self.for_some.has(number) or self.unknown.has(number)

    def verdicts(self, ports: Ranges) -> Iterator[tuple[Verdict, Ranges]]:
        """Split ports by their verdicts."""
        degrees: tuple[tuple[Verdict, Ranges], ...] = (
            ("unknown", self.unknown),
            ("open", self.by_name),
            ("by-address", self.for_all),
            ("partial", self.for_some),
            ("blocked", ports),
        )
        remaining = ports
        for verdict, of_degree in degrees:
            if with_verdict := remaining & of_degree:
                yield verdict, with_verdict
                remaining -= with_verdict

    def lost_in(self, other: Access) -> Ranges:
        """Return the ports that are known to be less open in ``other``."""
        lost = self.by_name - other.by_name
        lost |= self.for_all - other.for_all
        lost |= self.for_some - other.for_some
        return lost - self.unknown - other.unknown

    def closed_in(self, other: Access) -> Ranges:
        """Return the ports that are less open in ``other``, or were unknown and are blocked."""
        now_blocked = (self.unknown & ALL_PORTS) - other.unknown - other.for_some
        return self.lost_in(other) | now_blocked

    def uncertain_in(self, other: Access) -> Ranges:
        """Return the ports for which something has changed in ``other``, with an unknown effect."""
        changed = NONE
        for old, new in zip(self._replace(undefined=other.undefined), other, strict=True):
            changed |= (old - new) | (new - old)
        return (changed & (self.unknown | other.unknown)) - self.closed_in(other)


BLOCKED: Final = Access()


class Row(NamedTuple):
    """A connection whose outside end has no name yet."""

    pair: Pair
    verdict: Verdict
    ports: Ranges
    is_undefined: bool


@dataclass
class Table:
    """The access between all pairs; a missing pair is blocked.

    ``names`` are all workloads and Services, and ``regions`` are the parts of the outside.
    """

    names: set[str] = field(default_factory=set)
    regions: list[Ranges] = field(default_factory=list)
    pairs: dict[Pair, Access] = field(default_factory=dict)
    # The workloads behind each Service that has some.  They are not probed as its clients.
    members: dict[str, set[str]] = field(default_factory=dict)

    def put(self, pair: Pair, access: Access) -> None:
        """Record the access of a pair; raises UsageError if the table is full."""
        if access.for_some or access.unknown:
            self.pairs[pair] = access
        if len(self.pairs) > MAX_PAIRS:
            raise UsageError(
                f"the input has more than {MAX_PAIRS:,} open connections; check fewer namespaces "
                "at a time, or single connections with --from and --to"
            )

    def rows(self) -> Iterator[Row]:
        """Yield the connections that are not blocked."""
        for pair, access in self.pairs.items():
            yield from _rows(pair, access, access.for_some | access.unknown)

    def changes_since(self, base: Table) -> tuple[list[Row], list[Row]]:
        """Return the opened and the closed connections; ``regions`` must refine the base's."""
        before = self._refined(base)
        opened: list[Row] = []
        closed: list[Row] = []
        for pair in self._comparable(before | self.pairs, base):
            old, new = before.get(pair, BLOCKED), self.pairs.get(pair, BLOCKED)
            if old != new:
                # A change depends on the network plugin if either state does.
                new = new._replace(undefined=new.undefined | old.undefined)
                opened += _rows(pair, new, new.lost_in(old))
                closed += _rows(pair, new, old.closed_in(new))
        return opened, closed

    def uncertain_since(self, base: Table) -> list[Row]:
        """Return the connections that have changed and are unknown in one state or in both."""
        before = self._refined(base)
        rows: list[Row] = []
        for pair in self._comparable(before | self.pairs, base):
            old, new = before.get(pair, BLOCKED), self.pairs.get(pair, BLOCKED)
            if old != new and (old.unknown or new.unknown):
                rows += _rows(pair, new, old.uncertain_in(new))
        return rows

    def _comparable(self, pairs: Iterable[Pair], base: Table) -> Iterator[Pair]:
        """Omit each workload with a Service that it is behind in one of the two states."""
        unprobed: set[Pair] = set()
        for service, members in (*self.members.items(), *base.members.items()):
            unprobed.update((member, service) for member in members)
        return (pair for pair in pairs if pair not in unprobed)

    def _refined(self, base: Table) -> dict[Pair, Access]:
        """Return the pairs of the base, with each of its regions replaced by ours within it."""
        parts_of: dict[Key, list[Key]] = {}
        for old_region in base.regions:
            parts_of[old_region] = [region for region in self.regions if region & old_region]
        pairs = {}
        for (old_source, old_target), access in base.pairs.items():
            for source in parts_of.get(old_source, (old_source,)):
                for target in parts_of.get(old_target, (old_target,)):
                    pairs[source, target] = access
        return pairs

    def connections(self, rows: Iterable[Row]) -> tuple[Connection, ...]:
        """Name and sort rows; those that differ only in their outside region become one."""
        connections = []
        # The regions of each row, in whose pair "" stands for the outside.
        regions_of: dict[Row, list[Ranges]] = {}
        for row in rows:
            source, target = row.pair
            if isinstance(source, Ranges):
                regions_of.setdefault(row._replace(pair=("", target)), []).append(source)
            elif isinstance(target, Ranges):
                regions_of.setdefault(row._replace(pair=(source, "")), []).append(target)
            else:
                connections.append(_connection(str(source), str(target), row))
        gaps = ALL_ADDRESSES - union(self.regions)
        for row, regions in regions_of.items():
            addresses = _with_inner_gaps(union(regions), gaps)
            name = outside_name(addresses)
            source, target = row.pair
            if isinstance(target, Entrance):
                connection = _connection(name, target.service, row, addresses)
                connections.append(replace(connection, via=target.via))
            else:
                source_name, target_name = str(source or name), str(target or name)
                connections.append(_connection(source_name, target_name, row, addresses))
        connections.sort(key=operator.attrgetter("source", "target", "numbers", "via"))
        return tuple(connections)


def _rows(pair: Pair, access: Access, ports: Ranges) -> Iterator[Row]:
    """Yield a row for each verdict that some of the ports have."""
    for verdict, with_verdict in access.verdicts(ports):
        is_undefined = verdict != "unknown" and bool(with_verdict & access.undefined)
        yield Row(pair, verdict, with_verdict, is_undefined)


def _connection(source: str, target: str, row: Row, addresses: Ranges = NONE) -> Connection:
    return Connection(
        source,
        target,
        row.verdict,
        row.ports,
        depends_on_plugin=row.is_undefined,
        addresses=addresses,
    )


def _with_inner_gaps(addresses: Ranges, gaps: Ranges) -> Ranges:
    """Add each gap that lies between two ranges of the addresses, which makes them simpler.

    The gaps are the cluster's own and the reserved addresses, which belong to no region.  Without
    them, "everything" would be a long list of ranges.
    """

    def is_covered(neighbor: int) -> bool:
        return addresses.has(neighbor) or not ALL_ADDRESSES.has(neighbor)

    inner = []
    for first, last in gaps.spans():
        if is_covered(first - 1) and is_covered(last + 1):
            inner.append(Ranges.span(first, last))
    return addresses | union(inner)


def outside_name(addresses: Ranges) -> str:
    """Return ``outside``, with the addresses that it is limited to, or those that it excludes."""
    excluded = ALL_ADDRESSES - addresses
    if not excluded:
        return OUTSIDE
    if len(excluded.bounds) < len(addresses.bounds):
        return f"{OUTSIDE} except {','.join(address_spans(excluded))}"
    return f"{OUTSIDE} {','.join(address_spans(addresses))}"
