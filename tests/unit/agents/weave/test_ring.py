"""The ring: how it is divided, given away and merged, with upstream's errors."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.ipam.messages import AddressRange, Entry, RingState
from podwire.agents.weave.core.ipam.ring import TAKEOVER, Ring, RingError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

START, END = parse_ip("10.32.0.0"), parse_ip("10.48.0.0")
HALF = parse_ip("10.40.0.0")
ME, OTHER, THIRD = 1, 2, 3


def make_ring(*entries: Entry, seeds: tuple[int, ...] = ()) -> Ring:
    ring = Ring(AddressRange(START, END), ME)
    ring.entries, ring.seeds = [*entries], seeds
    return ring


def told(*entries: Entry, seeds: tuple[int, ...] = (), start: int = START) -> RingState:
    return RingState(start, END, OTHER, entries, seeds)


def used(_: Sequence[AddressRange]) -> bool:
    return True


def unused(_: Sequence[AddressRange]) -> bool:
    return False


@pytest.mark.parametrize(
    ("peers", "ranges"),
    [
        (1, "10.32.0.0/12"),
        (2, "10.32.0.0/13 10.40.0.0/13"),
        (3, "10.32.0.0/13 10.40.0.0/14 10.44.0.0/14"),
        (4, "10.32.0.0/14 10.36.0.0/14 10.40.0.0/14 10.44.0.0/14"),
    ],
)
def test_the_first_ring(peers: int, ranges: str) -> None:
    ring = make_ring()
    ring.found([*range(peers, 0, -1), 1])
    prefixes = [Prefix(entry.token, 32 - size.bit_length() + 1) for entry, size in ring.sizes()]
    assert " ".join(map(str, prefixes)) == ranges
    assert [entry.peer for entry in ring.entries] == [*range(1, peers + 1)]
    assert ring.seeds == tuple(range(1, peers + 1))


def test_giving_a_range_in_the_middle() -> None:
    ring = make_ring(Entry(START, ME, 4, 100))
    ring.give(AddressRange(HALF, HALF + 16), OTHER)
    assert [(entry.token, entry.peer) for entry in ring.entries] == [
        (START, ME),
        (HALF, OTHER),
        (HALF + 16, ME),
    ]
    assert ring.entries[0].version > 4
    assert ring.owner(HALF - 1) == ring.owner(HALF + 16) == ME
    assert ring.owner(HALF) == ring.owner(HALF + 15) == OTHER


def test_the_last_range_wraps_around() -> None:
    ring = make_ring(Entry(START + 8, OTHER, 0, 0), Entry(HALF, ME, 0, 0))
    assert ring.owned_by(ME) == [AddressRange(START, START + 8), AddressRange(HALF, END)]
    ring.give(AddressRange(HALF, END), THIRD)
    assert ring.owned_by(ME) == [AddressRange(START, START + 8)]
    assert ring.owned_by(THIRD) == [AddressRange(HALF, END)]


MINE = Entry(START, ME, 5, 10)


@pytest.mark.parametrize(
    ("own", "other", "merged"),
    [
        # Only one of the two has the token.
        ([MINE], [], [MINE]),
        ([], [MINE], [MINE]),
        ([MINE, Entry(HALF, ME, 0, 0)], [Entry(HALF - 8, OTHER, 0, 8)], None),
        # The greater version wins.
        ([Entry(START, OTHER, 5, 1)], [Entry(START, THIRD, 6, 2)], [Entry(START, THIRD, 6, 2)]),
        ([Entry(START, OTHER, 5, 1)], [Entry(START, THIRD, 4, 2)], [Entry(START, OTHER, 5, 1)]),
        # Equal ones: the same peer, or the larger free space.
        ([MINE], [MINE._replace(free=20)], [MINE]),
        ([MINE], [Entry(START, OTHER, 5, 10)], [MINE]),
        ([MINE], [Entry(START, OTHER, 5, 11)], [Entry(START, OTHER, 5, 11)]),
        # For my ranges: an entry from my earlier run is overruled, another peer's is accepted.
        ([MINE], [MINE._replace(version=9, free=3)], [MINE._replace(version=10)]),
        ([MINE], [Entry(START, OTHER, 6, 3)], [Entry(START, OTHER, 6, 3)]),
    ],
)
def test_merging_without_addresses_in_use(
    own: list[Entry], other: list[Entry], merged: list[Entry] | None
) -> None:
    ring = make_ring(*own)
    changed = ring.merge(told(*other), unused, {})
    assert ring.entries == (merged or [*own[:1], *other, *own[1:]])
    assert changed == (ring.entries != own)


@pytest.mark.parametrize(
    ("own", "other", "error"),
    [
        ([], [Entry(HALF, OTHER, 0, 0), MINE], "Ring not sorted"),
        ([], [MINE, MINE], "Token appears twice in ring"),
        ([], [Entry(END, OTHER, 0, 0)], "Token is out of range"),
        (
            [],
            [MINE, Entry(HALF, OTHER, 0, 1 << 19 | 1)],
            "Entry 10.40.0.0-10.32.0.0 reporting too much free space: 524289 > 524288",
        ),
        (
            [MINE._replace(version=TAKEOVER)],
            [Entry(START, OTHER, TAKEOVER, 11)],
            "Inconsistent entries for 10.32.0.0: owned by 00:00:00:00:00:01 "
            "but incoming message says 00:00:00:00:00:02",
        ),
    ],
)
def test_what_cannot_be_merged(own: list[Entry], other: list[Entry], error: str) -> None:
    ring = make_ring(*own)
    with pytest.raises(RingError) as caught:
        ring.merge(told(*other), used, {})
    assert str(caught.value) == error
    assert ring.entries == own


def test_other_seeds_and_ranges_are_rejected() -> None:
    ring = make_ring(MINE, seeds=(1,))
    with pytest.raises(RingError) as caught:
        ring.merge(told(MINE, seeds=(1, 2)), unused, {1: "kube-0"})
    assert str(caught.value) == (
        "IP allocation was seeded by different peers (received: "
        "[00:00:00:00:00:01(kube-0) 00:00:00:00:00:02], ours: [00:00:00:00:00:01(kube-0)])"
    )
    with pytest.raises(RingError) as caught:
        ring.merge(told(start=HALF), unused, {})
    assert str(caught.value) == (
        "Incompatible IP allocation ranges (received: 10.40.0.0/13, ours: 10.32.0.0/12)"
    )


def test_a_split_range_has_fewer_free_addresses() -> None:
    ring = make_ring(Entry(START, ME, 5, 1 << 19), Entry(HALF, OTHER, 0, 0))
    ring.merge(told(Entry(START + 8, OTHER, 0, 8)), unused, {})
    assert ring.entries[0] == Entry(START, ME, 5, 8)
    assert format_ip(ring.entries[1].token) == "10.32.0.8"
