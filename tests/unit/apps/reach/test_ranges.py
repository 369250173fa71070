"""``Ranges`` behave as sets of integers, and have readable names."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.apps.reach.core.ranges import (
    ALL_ADDRESSES,
    ALL_PORTS,
    Ranges,
    one_port,
    partition,
    ports,
    ports_text,
    prefix,
    union,
)
from podwire.apps.reach.core.table import outside_name
from podwire.emulator.net.addr import Prefix

SETS = st.frozensets(st.integers(0, 15))


def ranges(numbers: frozenset[int]) -> Ranges:
    return union(Ranges.span(each, each) for each in numbers)


def members(found: Ranges) -> frozenset[int]:
    return frozenset(each for each in range(-1, 17) if found.has(each))


@given(SETS, SETS)
def test_operators_give_the_results_of_sets(one: frozenset[int], other: frozenset[int]) -> None:
    assert members(ranges(one)) == one
    assert ranges(one) | ranges(other) == ranges(one | other)
    assert ranges(one) & ranges(other) == ranges(one & other)
    assert ranges(one) - ranges(other) == ranges(one - other)


def test_a_union_keeps_a_range_that_contains_a_later_one() -> None:
    assert union([Ranges.span(1, 9), Ranges.span(2, 3)]) == Ranges.span(1, 9)


@given(SETS, st.lists(SETS, max_size=4))
def test_a_partition_groups_the_numbers_that_are_in_the_same_sets(
    whole: frozenset[int], sets: list[frozenset[int]]
) -> None:
    expected = {
        frozenset(n for n in whole if all((n in s) == (m in s) for s in sets)) for m in whole
    }
    parts = partition(ranges(whole), map(ranges, sets))
    assert sorted(parts) == sorted(map(ranges, expected))


def test_ports_are_listed_by_protocol() -> None:
    found = one_port("TCP", 80) | ports("tcp", 8000, 65535) | ports("udp", 1, 53)
    assert ports_text(found) == "TCP 80,8000-65535, UDP 1-53"
    assert ports_text(ALL_PORTS) == "all ports"


@pytest.mark.parametrize(
    ("addresses", "name"),
    [
        (ALL_ADDRESSES, "outside"),
        (prefix(*Prefix.parse("10.0.0.0/8")), "outside 10.0.0.0/8"),
        (ALL_ADDRESSES - prefix(*Prefix.parse("10.0.0.1/32")), "outside except 10.0.0.1"),
        (Ranges.span(1 << 24, (1 << 24) + 2), "outside 1.0.0.0-1.0.0.2"),
    ],
)
def test_the_outside_has_its_shortest_name(addresses: Ranges, name: str) -> None:
    assert outside_name(addresses) == name
