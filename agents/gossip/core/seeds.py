"""The addresses at which nodes have started, as a source outside the protocol reports them.

A seed is no member: its node may be stopped.  Seeds show a node where to join.  They also settle
what SWIM cannot: memberlist takes a known name at another address for a conflict, because it cannot
distinguish a member that has moved from a second one with the same name.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.gossip.core.tags import NodeTags

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.agents.gossip.core.streams import MemberRecord


class Seed(NamedTuple):
    """A node's name, its member address, and its address in the emulated network."""

    name: str
    ip: int
    port: int
    emulated_ip: int

    def is_address_of(self, record: MemberRecord) -> bool:
        """Return whether a member has this seed's address."""
        return (self.ip, self.port) == (record.ip, record.port)


class Location(enum.Enum):
    """What the seeds imply about the address in a member's record."""

    # The node has last started there.
    CURRENT = enum.auto()
    # The node has since started elsewhere, or another node has started there.
    OUTDATED = enum.auto()
    # The seeds do not cover this member, so memberlist's rules apply.
    UNKNOWN = enum.auto()


class Seeds:
    """Caches the result of ``look_up``, which includes the node that calls it.

    With ``can_move``, nodes may start at any address, and ``look_up`` returns their latest ones.
    """

    def __init__(self, look_up: Callable[[], Iterable[Seed]], *, can_move: bool) -> None:
        self.can_move = can_move
        self.by_name: Mapping[str, Seed] = {}
        self._addresses: set[tuple[int, int]] = set()
        self._look_up = look_up

    def refresh(self) -> None:
        """Look the seeds up again."""
        self.by_name = {seed.name: seed for seed in self._look_up()}
        self._addresses = {(seed.ip, seed.port) for seed in self.by_name.values()}

    def locate(self, record: MemberRecord, known: MemberRecord | None) -> Location:
        """Check the address in a received record; ``known`` is the member table's record."""
        if not self.can_move:
            return Location.UNKNOWN
        has_moved = known is not None and (known.ip, known.port) != (record.ip, record.port)
        if has_moved or self._cached_location(record) is Location.OUTDATED:
            self.refresh()
        return self._cached_location(record)

    def _cached_location(self, record: MemberRecord) -> Location:
        if record.incarnation == 0 and not record.meta:
            # The sender has only assumed this member, from its cluster file.
            return Location.OUTDATED
        tags = NodeTags.parse(record.meta) if NodeTags.are_in(record.meta) else None
        if tags is None:
            return Location.UNKNOWN
        seed = self.by_name.get(record.name)
        if seed is not None and seed.is_address_of(record):
            return Location.CURRENT
        is_elsewhere = seed is not None and seed.emulated_ip == tags.ip
        if is_elsewhere or (record.ip, record.port) in self._addresses:
            return Location.OUTDATED
        return Location.UNKNOWN
