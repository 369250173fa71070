"""Which counters show that a neighbor's responses have stopped, or have become fewer."""

from __future__ import annotations

import itertools

import pytest

from podwire.agents.gossip.core.links.traffic import ReadingPace, TrafficWatch


@pytest.mark.parametrize(
    ("counters", "busy", "silent"),
    [
        pytest.param([(1, 1), (2, 2), (3, 3)], [0, 1, 2], [], id="answered"),
        pytest.param([(1, 0), (1, 1), (2, 1), (2, 2)], [0, 2], [0], id="late twice"),
        pytest.param([(1, 0), (1, 0), (1, 0), (1, 0)], [0], [0], id="one lost packet"),
        pytest.param([(1, 0), (2, 0), (3, 0), (4, 0)], [0, 1, 2, 3], [0, 2], id="one-way"),
        pytest.param([(0, 1), (0, 1), (0, 1)], [], [], id="only received"),
    ],
)
def test_a_neighbor_is_silent_if_it_sends_nothing_after_a_packet(
    counters: list[tuple[int, int]], busy: list[int], silent: list[int]
) -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    seen = [watch.observe({7: pair}, now=0.2 * step) for step, pair in enumerate(counters)]
    assert [step for step, each in enumerate(seen) if each.busy == [7]] == busy
    assert [step for step, each in enumerate(seen) if each.silent == [7]] == silent


@pytest.mark.parametrize(("response_at", "silent"), [(0.1, []), (120.0, [7])])
def test_an_old_outage_is_no_slow_response(response_at: float, silent: list[int]) -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    watch.observe({7: (1, 0)}, 0.0)
    watch.observe({7: (2, 1)}, response_at)
    assert watch.observe({7: (3, 1)}, response_at + 1).silent == silent


def test_a_slow_link_may_be_silent_for_its_round_trip() -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.6)
    silent = [bool(watch.observe({7: (1, 0)}, now=0.2 * step).silent) for step in range(5)]
    assert silent == [False, False, False, False, True]


@pytest.mark.parametrize(("pause_s", "is_steady"), [(0.05, True), (0.125, False)])
def test_a_steady_stream_is_silent_once_when_its_responses_stop(pause_s, is_steady) -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    seen = [watch.observe({7: (min(n, 30), min(n, 30))}, n * pause_s) for n in range(1, 60)]
    assert (seen[10].responding, seen[29].responding) == ({7: False}, {7: is_steady})
    assert [step for step, each in enumerate(seen) if each.silent] == [30] * is_steady


@pytest.mark.parametrize(
    ("periods", "expected"),
    [
        pytest.param([(5, 5), (5, 5)], {}, id="answered"),
        pytest.param([(5, 4), (5, 6), (5, 4)], {}, id="one packet is under way"),
        pytest.param([(24, 8), (26, 8), (21, 9), (27, 8)], {}, id="healthy TCP"),
        pytest.param([(5, 5), (205, 105)], {}, id="a new transfer"),
        pytest.param([(5, 5), (17, 6)], {1: False}, id="a new transfer stalls"),
        pytest.param([(20, 10), (20, 10), (26, 11)], {2: False}, id="a stall beside other TCP"),
        pytest.param([(200, 100), (6, 4)], {1: False}, id="a running transfer stalls"),
        pytest.param([(5, 5), (5, 4), (5, 4)], {2: False}, id="a slow flow is lost"),
        pytest.param([(9, 0), (9, 0), (9, 0)], {0: False, 1: True, 2: True}, id="one-way"),
        pytest.param([(1, 50), (0, 0), (5, 0)], {2: False}, id="an earlier surplus"),
    ],
)
def test_responses_are_lacking_if_there_are_none_or_unusually_few(periods, expected) -> None:
    watch, lacking = TrafficWatch(round_trip_s=lambda neighbor: 0.01), {}
    watch.observe({7: (0, 0)}, 0.0)
    totals = itertools.accumulate(periods, lambda a, b: (a[0] + b[0], a[1] + b[1]))
    for period, counts in enumerate(totals):
        if found := watch.observe({7: counts}, period + 1.0).lacking:
            lacking[period] = found[7]
    assert lacking == expected


@pytest.mark.parametrize(("round_trip_s", "lacking"), [(0.001, {7: False}), (0.01, {})])
def test_a_wide_link_is_tested_at_the_least_excess(round_trip_s: float, lacking: dict) -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: round_trip_s)
    counts = [(0, 0), (20, 10), (40, 20), (61, 30)]
    assert [watch.observe({7: pair}, at).lacking for at, pair in enumerate(counts)][-1] == lacking


def test_a_lasting_lack_is_reported_once() -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    seconds = [*range(30), *range(50, 60)]
    assert [at for at in seconds if watch.observe({7: (5 * at, 0)}, at).long_lacking] == [7, 56]


@pytest.mark.parametrize(("packets", "pause_s"), [(0, 0.2), (1, 0.2), (2, 0.1), (500, 0.03)])
def test_counters_are_read_about_twice_for_each_packet(packets: int, pause_s: float) -> None:
    pace = ReadingPace()
    pace.next_pause_s({1: 1, 2: 1}, 0.0)
    assert pace.next_pause_s({1: 1 + packets, 2: 2, 3: 1}, 0.4) == pause_s
