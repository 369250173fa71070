"""What each workload can reach, as the rows of a report, and the difference of two such tables."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.reach.core.ranges import (
    ALL_ADDRESSES,
    NONE,
    Ranges,
    address_spans,
    union,
)
from podwire.emulator.reach.core.report import OUTSIDE, Connection, Verdict

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# The name of a workload or a Service, or a region of outside addresses.
Key = str | Ranges
Pair = tuple[Key, Key]
# Each takes about 400 bytes until it is printed; 1,000 open workloads with Services have 2 million.
MAX_PAIRS: Final = 2_500_000


class Access(NamedTuple):
    """The ports that are open in three degrees, each of which includes the one before."""

    by_name: Ranges = NONE
    for_all: Ranges = NONE
    for_some: Ranges = NONE
    unknown: Ranges = NONE
    # The ports for which another network plugin may give another result.
    undefined: Ranges = NONE

    def merged(self, other: Access) -> Access:
        """Return the access of two groups of pods together."""
        return Access(
            self.by_name & other.by_name,
            self.for_all & other.for_all,
            self.for_some | other.for_some,
            self.unknown | other.unknown,
            self.undefined | other.undefined,
        )

    def plus(self, other: Access) -> Access:
        """Return the access with that of other ports."""
        return Access(*(mine | theirs for mine, theirs in zip(self, other, strict=True)))

    def verdicts(self, ports: Ranges) -> Iterator[tuple[Verdict, Ranges]]:
        """Split ports by their verdicts."""
        degrees: tuple[tuple[Verdict, Ranges], ...] = (
            ("unknown", self.unknown),
            ("open", self.by_name),
            ("by-address", self.for_all),
            ("partial", self.for_some),
            ("blocked", ports),
        )
        for verdict, own in degrees:
            if found := ports & own:
                yield verdict, found
                ports -= found

    def lost_in(self, other: Access) -> Ranges:
        """Return the ports that are known to be less open in ``other``."""
        lost = union(mine - theirs for mine, theirs in zip(self[:3], other[:3], strict=True))
        return lost - self.unknown - other.unknown


BLOCKED: Final = Access()


class Row(NamedTuple):
    """A connection whose outside end has no name yet."""

    pair: Pair
    verdict: Verdict
    ports: Ranges
    is_undefined: bool


@dataclass
class Table:
    """The access between all pairs; a missing pair is blocked."""

    names: set[str] = field(default_factory=set)
    regions: list[Ranges] = field(default_factory=list)
    pairs: dict[Pair, Access] = field(default_factory=dict)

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
        inside = {e: [own for own in self.regions if own & e] for e in base.regions}
        before = {
            (source, target): access
            for (old_source, old_target), access in base.pairs.items()
            for source in ([old_source] if isinstance(old_source, str) else inside[old_source])
            for target in ([old_target] if isinstance(old_target, str) else inside[old_target])
        }
        opened: list[Row] = []
        closed: list[Row] = []
        for pair in before | self.pairs:
            old, new = before.get(pair, BLOCKED), self.pairs.get(pair, BLOCKED)
            if old != new:
                new = new._replace(undefined=new.undefined | old.undefined)
                opened += _rows(pair, new, new.lost_in(old))
                closed += _rows(pair, new, old.lost_in(new))
        return opened, closed

    def connections(self, rows: Iterable[Row]) -> tuple[Connection, ...]:
        """Name and sort rows; those that differ only in their outside region become one."""
        found, regions = [], dict[Row, list[Ranges]]()
        for row in rows:
            source, target = row.pair
            if isinstance(source, str) and isinstance(target, str):
                found.append(Connection(source, target, *row[1:]))
            elif isinstance(source, Ranges):
                regions.setdefault(row._replace(pair=("", target)), []).append(source)
            elif isinstance(target, Ranges):
                regions.setdefault(row._replace(pair=(source, "")), []).append(target)
        gaps = ALL_ADDRESSES - union(self.regions)
        for row, own in regions.items():
            addresses = _without_gaps(union(own), gaps)
            ends = [str(each) or outside_name(addresses) for each in row.pair]
            found.append(Connection(ends[0], ends[1], *row[1:], "", addresses))
        return tuple(sorted(found, key=lambda each: (each.source, each.target, each.numbers)))


def _rows(pair: Pair, access: Access, ports: Ranges) -> Iterator[Row]:
    for verdict, own in access.verdicts(ports):
        yield Row(pair, verdict, own, verdict != "unknown" and bool(own & access.undefined))


def _without_gaps(addresses: Ranges, gaps: Ranges) -> Ranges:
    """Add the cluster's own and the reserved addresses where that makes the ranges simpler."""

    def touches(neighbor: int) -> bool:
        return addresses.has(neighbor) or not ALL_ADDRESSES.has(neighbor)

    inner = (Ranges.span(a, b) for a, b in gaps.spans() if touches(a - 1) and touches(b + 1))
    return addresses | union(inner)


def outside_name(addresses: Ranges) -> str:
    """Return ``outside``, with the addresses that it is limited to, or those that it excludes."""
    others = ALL_ADDRESSES - addresses
    if len(others.bounds) < len(addresses.bounds):
        return f"{OUTSIDE} except {','.join(address_spans(others))}" if others else OUTSIDE
    return f"{OUTSIDE} {','.join(address_spans(addresses))}"
