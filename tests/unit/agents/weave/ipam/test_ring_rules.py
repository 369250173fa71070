"""The ring's rules for single entries.  Peer 1 has the copy; the addresses are 16 to 31."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from podwire.agents.weave.core.ipam.messages import AddressRange, Entry, RingState
from podwire.agents.weave.core.ipam.ring import (
    TAKEOVER,
    Ring,
    RingError,
    format_range,
)

POOL = AddressRange(16, 32)


def ring_of(*entries: tuple[int, int, int, int]) -> Ring:
    """Return a ring with entries of the form (token, peer, version, free)."""
    ring = Ring(POOL, 1)
    ring.entries = [Entry(*entry) for entry in entries]
    return ring


def merge(ring: Ring, *entries, used=(), seeds=()) -> bool:
    def is_used(ranges) -> bool:
        return any(ip in range(*part) for part in ranges for ip in used)

    state = RingState(*POOL, 2, tuple(Entry(*entry) for entry in entries), seeds)
    return ring.merge(state, is_used, {2: "n2"})


def test_a_gift_changes_the_owner_of_exactly_the_given_addresses() -> None:
    rng = random.Random(0)
    for _ in range(150):
        tokens = sorted(rng.sample(range(*POOL), rng.randint(1, 3)))
        ring = ring_of(*((token, 1, 5, 0) for token in tokens))
        ring.report_free(lambda part: part.end - part.start)
        before = ring_of(*ring.entries)
        given = AddressRange(*sorted(rng.sample(range(16, 33), 2)))
        ring.give(given, 2)

        owners = {ip: 2 if ip in range(*given) else 1 for ip in range(*POOL)}
        assert {ip: ring.owner(ip) for ip in owners} == owners
        for peer in (1, 2):
            owned = [ip for part in ring.owned_by(peer) for ip in range(*part)]
            assert owned == [ip for ip in owners if owners[ip] == peer]
        assert all(entry.free == size for entry, size in ring.sizes())
        # A third peer that has the old ring takes every changed entry.
        third = Ring(POOL, 3)
        third.entries = before.entries
        merge(third, *ring.entries)
        assert third.entries == ring.entries


def test_each_change_of_an_entry_raises_its_version_by_one() -> None:
    ring = ring_of((16, 1, 5, 2))
    ring.give(AddressRange(24, 28), 2)
    assert ring.entries == [(16, 1, 6, 2), (24, 2, 2, 4), (28, 1, 0, 4)]
    assert ring.report_free(lambda part: 2)
    assert not ring.report_free(lambda part: 2)
    assert ring.entries == [(16, 1, 6, 2), (24, 2, 2, 4), (28, 1, 1, 2)]
    assert (ring.peers(), ring.users()) == ({1, 2}, {1})


def test_a_transfer_outranks_the_owner_s_concurrent_changes() -> None:
    ring = ring_of((16, 2, 5, 1), (20, 3, 5, 1), (24, 2, 0, 1))
    assert (ring.transfer(4, 1), ring.transfer(2, 1)) == (False, True)
    assert ring.entries == [(16, 1, 5 + TAKEOVER, 1), (20, 3, 5, 1), (24, 1, TAKEOVER, 1)]


def test_a_range_is_halved_until_each_peer_has_a_part_or_the_addresses_run_out() -> None:
    ring = Ring(POOL, 1)
    ring.found([3, 1, 2, 3])
    assert (ring.seeds, ring.entries) == ((1, 2, 3), [(16, 1, 0, 8), (24, 2, 0, 4), (28, 3, 0, 4)])
    tiny = Ring(AddressRange(16, 18), 1)
    tiny.found(range(1, 6))
    assert tiny.entries == [(16, 1, 0, 1), (17, 3, 0, 1)]


@pytest.mark.parametrize(
    ("wanted", "donors"),
    [((16, 32), [2, 3]), ((20, 24), [3]), ((19, 21), [3, 2]), ((24, 28), []), ((27, 29), [2])],
)
def test_donors_have_free_addresses_in_the_range_and_the_richest_is_likeliest(
    wanted, donors
) -> None:
    ring = ring_of((16, 2, 0, 2), (20, 3, 0, 3), (24, 4, 0, 0), (26, 1, 0, 2), (28, 2, 0, 2))
    assert ring.donors(AddressRange(*wanted), SimpleNamespace(random=lambda: 0.5)) == donors


def test_a_poor_donor_is_asked_first_if_it_draws_a_high_enough_number() -> None:
    ring, draws = ring_of((16, 2, 0, 8), (24, 3, 0, 2)), iter([0.2, 0.9])
    assert ring.donors(POOL, SimpleNamespace(random=lambda: next(draws))) == [3, 2]


@pytest.mark.parametrize(
    ("mine", "theirs", "used", "result"),
    [
        # (peer, version, free) of the entry for the whole range.
        ((2, 5, 4), (3, 4, 9), [], (2, 5, 4)),
        ((2, 5, 4), (3, 6, 1), [17], (3, 6, 1)),
        ((2, 5, 4), (2, 5, 9), [], (2, 5, 4)),
        ((2, 5, 4), (3, 5, 4), [17], (2, 5, 4)),
        ((2, 5, 4), (3, 5, 5), [], (3, 5, 5)),
        ((1, 5, 4), (3, 5, 5), [], (3, 5, 5)),
        ((3, 5, 4), (2, 5, 4), [], (2, 5, 4)),
        ((1, 5, 4), (3, 5, 5), [17], (3, 5, 5)),
        ((1, TAKEOVER, 4), (3, TAKEOVER, 5), [], (3, TAKEOVER, 5)),
        ((1, TAKEOVER, 4), (3, TAKEOVER, 5), [17], RingError),
        ((1, 5, 4), (1, 5, 5), [17], (1, 5, 4)),
        ((1, 5, 4), (1, 8, 9), [17], (1, 9, 4)),
        ((1, 5, 4), (3, 6, 9), [], (3, 6, 9)),
        ((1, 5, 4), (3, 6, 9), [17], (3, 6, 9)),
    ],
)
def test_the_higher_version_wins_and_only_two_equal_takeovers_conflict(
    mine, theirs, used, result
) -> None:
    ring = ring_of((16, *mine))
    if isinstance(result, tuple):
        assert merge(ring, (16, *theirs), used=used) == (result != mine)
        assert ring.entries == [(16, *result)]
    else:
        with pytest.raises(RingError) as caught:
            merge(ring, (16, *theirs), used=used)
        assert (caught.type, ring.entries) == (result, [(16, *mine)])


@pytest.mark.parametrize("owner", [1, 3])
def test_another_ring_may_split_any_range_even_if_its_addresses_are_in_use(owner) -> None:
    ring = ring_of((16, owner, 0, 15))
    merge(ring, (20, 2, 0, 4), used=[20])
    assert ring.entries == [(16, owner, 0, 4), (20, 2, 0, 4)]


def test_a_range_that_arrives_as_a_gift_may_already_be_split() -> None:
    ring = ring_of((16, 2, 0, 16))
    merge(ring, (16, 1, 1, 8), (24, 2, 0, 8))
    assert ring.entries == [(16, 1, 1, 8), (24, 2, 0, 8)]


@pytest.mark.parametrize(
    ("entries", "reason"),
    [
        ([(20, 2, 0, 0), (16, 2, 0, 0)], "Ring not sorted"),
        ([(20, 2, 0, 0), (20, 2, 0, 0)], "Token appears twice in ring"),
        ([(15, 2, 0, 0), (20, 2, 0, 0)], "Token is out of range"),
        ([(16, 2, 0, 0), (20, 2, 0, 0), (32, 2, 0, 0)], "Token is out of range"),
        ([(18, 2, 0, 0), (28, 2, 0, 7)], "Entry .* reporting too much free space: 7 > 6"),
    ],
)
def test_an_invalid_ring_changes_nothing(entries, reason) -> None:
    ring = ring_of((16, 3, 0, 16))
    with pytest.raises(RingError, match=f"^{reason}$"):
        merge(ring, *entries)
    assert ring.entries == [(16, 3, 0, 16)]


def test_the_first_seeds_are_kept_and_others_are_rejected() -> None:
    ring = ring_of()
    for seeds in ((1, 2), (), (1, 2)):
        merge(ring, seeds=seeds)
        assert ring.seeds == (1, 2)
    with pytest.raises(RingError, match=r"received: \[00:00:00:00:00:02\(n2\)\], ours: \[\S+:01 "):
        merge(ring, seeds=(2,))


def test_only_an_aligned_power_of_two_is_written_as_a_prefix() -> None:
    ranges = [(16, 32), (5, 6), (8, 24), (12, 18), (16, 16), (0, 0)]
    assert [format_range(AddressRange(*part)) for part in ranges] == [
        "0.0.0.16/28",
        "0.0.0.5/32",
        "0.0.0.8-0.0.0.23",
        "0.0.0.12-0.0.0.17",
        "0.0.0.16-0.0.0.15",
        "0.0.0.0-0.0.0.0",
    ]


def test_both_parts_of_a_range_that_wraps_around_have_a_donor() -> None:
    ring = ring_of((20, 1, 0, 8), (28, 2, 0, 8))
    wanted = [AddressRange(16, 17), AddressRange(31, 32), AddressRange(20, 28)]
    assert [ring.donors(part, random.Random(0)) for part in wanted] == [[2], [2], []]
