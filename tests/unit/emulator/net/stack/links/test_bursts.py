"""A batch of packets on an impaired link: each has its own fate, and neighbors arrive together."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.impairment import (
    MAX_BURST_S,
    ImpairedLink,
    schedule,
    traverse,
)
from podwire.emulator.net.stack.packet import Drop

percentages = st.sampled_from([0, 0, 5, 50])
impairments = st.builds(
    Impairment,
    loss=percentages,
    delay_s=st.sampled_from([0, 0.01]),
    jitter_s=st.sampled_from([0, 0, 0.001]),
    rate=st.sampled_from([0, 10**6, 10**8, 10**9]),
    duplicate=percentages,
    reorder=percentages,
    corrupt=percentages,
)


def links_of(settings: list[Impairment], seed: int) -> list[ImpairedLink]:
    rng = random.Random(seed)
    return [ImpairedLink(each, rng) for each in settings]


@given(st.lists(impairments, min_size=1, max_size=2), st.integers(1, 45), st.integers(0, 99))
def test_a_batch_has_the_fate_of_its_single_packets(
    settings: list[Impairment], count: int, seed: int
) -> None:
    packets = [bytes([0x45, number]) * 700 for number in range(count)]
    links = links_of(settings, seed)
    fates = [traverse(links, each, 0.0) for each in packets]
    expected = [each for fate in fates if not isinstance(fate, Drop) for each in fate]

    sizes = [*map(len, packets)]
    bursts, drops = schedule(links_of(settings, seed), sizes, packets.__getitem__, 0.0)
    arrived = [
        (at, corrupted or packets[position], position == stop - 1)
        for at, first, stop, corrupted in bursts
        for position in range(first, stop)
    ]
    assert [*drops] == [number for number, fate in enumerate(fates) if isinstance(fate, Drop)]
    assert [data for _, data, _ in arrived] == [data for _, data in expected]
    has_rate = any(each.rate for each in settings)
    for (at, _, is_last), (due, _) in zip(arrived, expected, strict=True):
        assert 0 <= at - due <= (MAX_BURST_S if has_rate and not is_last else 1e-5)


@pytest.mark.parametrize(
    ("impairment", "lengths"),
    [
        (Impairment(delay_s=0.01), [44]),
        (Impairment(rate=10**8), [14, 15, 15]),
        (Impairment(rate=10**6), [1] * 44),
    ],
)
def test_bursts_are_as_long_as_the_link_allows(impairment: Impairment, lengths: list[int]) -> None:
    bursts, _ = schedule(links_of([impairment], 0), [1450] * 44, lambda _: b"", 0.0)
    assert [each.stop - each.first for each in bursts] == lengths
