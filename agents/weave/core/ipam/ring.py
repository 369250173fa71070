"""The ring: which peer owns which addresses.  Each peer merges its copy with those it receives.

Entries split the range into segments.  Only the owner of a segment changes its entry, and each
change increases the version, so copies can be merged in any order.  An owner donates addresses by
naming a new owner.

The exception is a peer that returns during a partition, after another one has taken over from it:
both then allocate and donate the same addresses.  Upstream rejects such rings, so the duplicates
stay.  Here they merge like any others, and a peer can lose addresses that are in use.
"""

from __future__ import annotations

import functools
from bisect import bisect_right
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.ipam.messages import AddressRange, Entry, RingState
from podwire.agents.weave.core.mesh.names import describe, format_name
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Mapping, Sequence

    Use = Callable[[Sequence[AddressRange]], bool]

# The increase of a segment's version when a peer other than its owner transfers it, so that the
# transfer wins against the owner's concurrent changes.  Upstream's 100 is less than the number of
# pods that can start on a node before the other peers learn of them.
TAKEOVER: Final = 10_000


class RingError(MeshError):
    """A received ring cannot be merged with this one; the message is upstream's."""


class Ring:
    """One peer's copy of the ring."""

    def __init__(self, addresses: AddressRange, peer: int) -> None:
        """``peer`` is the one that has this copy."""
        self.addresses = addresses
        self._peer = peer
        # Sorted by token; empty until the first ring is founded or received.
        self.entries: list[Entry] = []
        # The peers that divided the first ring.  Rings with different seeds do not merge.
        self.seeds: tuple[int, ...] = ()

    def state(self) -> RingState:
        """The ring as it is sent and stored."""
        return RingState(*self.addresses, self._peer, tuple(self.entries), self.seeds)

    # -- what is where -----------------------------------------------------------------------------

    def _end(self, entries: Sequence[Entry], at: int) -> int:
        """Return the next entry's token, wrapping from the last entry to the first."""
        return entries[(at + 1) % len(entries)].token

    def _size(self, start: int, end: int) -> int:
        return _distance(self.addresses, start, end)

    def _ranges(self, start: int, end: int) -> list[AddressRange]:
        """The addresses from one token to another, in order; two ranges if they pass the end."""
        if end > start:
            return [AddressRange(start, end)]
        ranges = [AddressRange(self.addresses.start, end), AddressRange(start, self.addresses.end)]
        return [part for part in ranges if part.start < part.end]

    def owned_by(self, peer: int) -> list[AddressRange]:
        """The ranges of a peer, in order."""
        return sorted(
            part
            for at, entry in enumerate(self.entries)
            if entry.peer == peer
            for part in self._ranges(entry.token, self._end(self.entries, at))
        )

    def sizes(self) -> list[tuple[Entry, int]]:
        """All entries with the number of addresses that each covers."""
        return [
            (entry, self._size(entry.token, self._end(self.entries, at)))
            for at, entry in enumerate(self.entries)
        ]

    def owner(self, ip: int) -> int | None:
        """The owner of an address in the range; None while the ring is empty."""
        if not self.entries:
            return None
        return self.entries[bisect_right([entry.token for entry in self.entries], ip) - 1].peer

    def peers(self) -> set[int]:
        """The owners of all ranges."""
        return {entry.peer for entry in self.entries}

    def users(self) -> set[int]:
        """The peers that have allocated an address, and so know of their ranges."""
        return {entry.peer for entry, size in self.sizes() if entry.free < size}

    def has_unused_range(self, peer: int, within: AddressRange) -> bool:
        """Whether a peer owns a wholly unused range, from which it can allocate in a subnet."""
        return any(
            entry.peer == peer
            and entry.free == size
            # A subnet's first and last address cannot be allocated.
            and max(entry.token, within.start + 1) < min(entry.token + size, within.end - 1)
            for entry, size in self.sizes()
        )

    # -- changes by this peer ----------------------------------------------------------------------

    def found(self, peers: Iterable[int]) -> None:
        """Divide the empty ring among the peers that the vote has chosen."""
        self.seeds = tuple(sorted(set(peers)))
        self.entries = [
            Entry(start, peer, 0, end - start)
            for start, end, peer in _divide(self.addresses, self.seeds)
        ]

    def give(self, given: AddressRange, peer: int) -> None:
        """Make ``peer`` the owner of an own range, or of a part of one."""
        self._split(given.start)
        if given.end != self.addresses.end:
            self._split(given.end)
        elif self.entries[0].token != self.addresses.start:
            # Addresses before the first token belong to the last entry.
            self._split(self.addresses.start)
        for at, entry in enumerate(self.entries):
            if given.start <= entry.token < given.end:
                size = self._size(entry.token, self._end(self.entries, at))
                self.entries[at] = Entry(entry.token, peer, entry.version + 1, size)

    def _split(self, token: int) -> None:
        """Ensure that there is an entry at ``token``, which is in a range of this peer."""
        at = bisect_right([entry.token for entry in self.entries], token) - 1
        entry = self.entries[at]
        if entry.token != token:
            size = self._size(token, self._end(self.entries, at))
            left = min(entry.free, self._size(entry.token, token))
            self.entries[at] = entry._replace(version=entry.version + 1, free=left)
            new = Entry(token, entry.peer, 0, size)
            self.entries.insert(at + 1 if token > entry.token else 0, new)

    def report_free(self, free: Callable[[AddressRange], int]) -> bool:
        """Record how many addresses are free in the own ranges; True if that was not known."""
        changed = False
        for at, entry in enumerate(self.entries):
            if entry.peer == self._peer:
                ranges = self._ranges(entry.token, self._end(self.entries, at))
                count = sum(map(free, ranges))
                if count != entry.free:
                    self.entries[at] = entry._replace(version=entry.version + 1, free=count)
                    changed = True
        return changed

    def transfer(self, old: int, new: int) -> bool:
        """Give all ranges of a peer to another; False if it has none."""
        found = False
        for at, entry in enumerate(self.entries):
            if entry.peer == old:
                self.entries[at] = entry._replace(peer=new, version=entry.version + TAKEOVER)
                found = True
        return found

    def donors(self, wanted: AddressRange, rng: random.Random) -> list[int]:
        """Other peers with free addresses in a range: first the one to ask, by a weighted draw."""
        free: dict[int, int] = {}
        for at, entry in enumerate(self.entries):
            ranges = self._ranges(entry.token, self._end(self.entries, at))
            overlaps = any(start < wanted.end and wanted.start < end for start, end in ranges)
            if overlaps and entry.free and entry.peer != self._peer:
                free[entry.peer] = free.get(entry.peer, 0) + entry.free
        weights = {peer: count * rng.random() for peer, count in free.items()}
        return sorted(weights, key=lambda peer: -weights[peer])

    # -- merging -----------------------------------------------------------------------------------

    def merge(self, other: RingState, is_used: Use, nicknames: Mapping[int, str]) -> bool:
        """Merge another peer's ring; return True if this one has changed.

        ``is_used`` reports whether addresses of own ranges are in use.  Raises RingError.
        """
        self._check(other.entries, AddressRange(other.start, other.end))
        if other.seeds and self.seeds and other.seeds != self.seeds:
            received, ours = (
                " ".join(
                    describe(peer, nicknames[peer]) if peer in nicknames else format_name(peer)
                    for peer in seeds
                )
                for seeds in (other.seeds, self.seeds)
            )
            raise RingError(
                "IP allocation was seeded by different peers "
                f"(received: [{received}], ours: [{ours}])"
            )
        if (other.start, other.end) != self.addresses:
            raise RingError(
                "Incompatible IP allocation ranges "
                f"(received: {format_range(AddressRange(other.start, other.end))}, "
                f"ours: {format_range(self.addresses)})"
            )
        merged = self._merged(other.entries, is_used)
        changed = merged != self.entries
        self.entries = merged
        self.seeds = self.seeds or other.seeds
        return changed

    def _check(self, entries: Sequence[Entry], addresses: AddressRange) -> None:
        """Raise RingError if these cannot be a ring's entries."""
        tokens = [entry.token for entry in entries]
        if tokens != sorted(tokens):
            raise RingError("Ring not sorted")
        if len({*tokens}) != len(tokens):
            raise RingError("Token appears twice in ring")
        if tokens and not addresses.start <= tokens[0] <= tokens[-1] < addresses.end:
            raise RingError("Token is out of range")
        for at, entry in enumerate(entries):
            end = self._end(entries, at)
            size = _distance(addresses, entry.token, end)
            if entry.free > size:
                raise RingError(
                    f"Entry {format_ip(entry.token)}-{format_ip(end)} reporting too much free "
                    f"space: {entry.free} > {size}"
                )

    def _merged(self, others: Sequence[Entry], is_used: Use) -> list[Entry]:
        by_token = {entry.token: entry for entry in others}
        for at, own in enumerate(self.entries):
            ranges = self._ranges(own.token, self._end(self.entries, at))
            other = by_token.get(own.token, own)
            by_token[own.token] = self._newer(own, other, functools.partial(is_used, ranges))
        merged = [by_token[token] for token in sorted(by_token)]
        for at, entry in enumerate(merged):
            # A range that the other ring splits has fewer free addresses.
            size = self._size(entry.token, self._end(merged, at))
            if entry.free > size:
                merged[at] = entry._replace(free=size)
        return merged

    def _newer(self, mine: Entry, other: Entry, is_used: Callable[[], bool]) -> Entry:
        """Decide between two entries with the same token."""
        is_mine = mine.peer == self._peer
        if mine.version > other.version:
            return mine
        if mine.version == other.version:
            if mine.peer == other.peer:
                return mine
            if is_mine and mine.version >= TAKEOVER and is_used():
                # Two peers have run ``weave rmpeer``, which splits upstream's mesh too.
                raise RingError(
                    f"Inconsistent entries for {format_ip(mine.token)}: owned by "
                    f"{format_name(mine.peer)} but incoming message says {format_name(other.peer)}"
                )
            return max(mine, other, key=lambda entry: (entry.free, -entry.peer))
        if is_mine and other.peer == self._peer:
            # An earlier run of this peer sent more than was stored.
            return mine._replace(version=other.version + 1)
        return other


def _distance(addresses: AddressRange, start: int, end: int) -> int:
    """The number of addresses from one token to another, past the end of the range if need be."""
    return end - start if end > start else addresses.end - start + end - addresses.start


def _divide(addresses: AddressRange, peers: Sequence[int]) -> list[tuple[int, int, int]]:
    """Halve a range until each peer has one; returns (start, end, peer)."""
    start, end = addresses
    if start == end:
        return []
    if len(peers) == 1 or end - start == 1:
        return [(start, end, peers[0])]
    middle, half = (start + end) // 2, len(peers) // 2
    return [
        *_divide(AddressRange(start, middle), peers[:half]),
        *_divide(AddressRange(middle, end), peers[half:]),
    ]


def format_range(addresses: AddressRange) -> str:
    """Write a range as a prefix if it is one."""
    start, end = addresses
    size = end - start
    if size > 0 and size & (size - 1) == 0 and start % size == 0:
        return str(Prefix(start, 32 - size.bit_length() + 1))
    return f"{format_ip(start)}-{format_ip(end - 1 if end else 0)}"
