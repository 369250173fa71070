"""Which counters show a busy neighbor, and which a silent one."""

from __future__ import annotations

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


@pytest.mark.parametrize(
    ("counters", "unbalanced"),
    [
        pytest.param([(1, 1), (2, 2), (3, 3)], [], id="answered"),
        pytest.param([(1, 0), (2, 1), (3, 2)], [], id="one packet is always under way"),
        pytest.param([(5, 4), (10, 8), (15, 13), (20, 17)], [1, 3], id="some are lost"),
        pytest.param([(1, 50), (6, 53)], [1], id="an earlier surplus does not hide loss"),
    ],
)
def test_a_neighbor_is_unbalanced_if_it_returns_fewer_packets_than_it_gets(
    counters: list[tuple[int, int]], unbalanced: list[int]
) -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    seen = [watch.observe({7: pair}, now=0.2 * step) for step, pair in enumerate(counters)]
    assert [step for step, each in enumerate(seen) if each.unbalanced == [7]] == unbalanced


def test_a_lasting_imbalance_is_reported_once() -> None:
    watch = TrafficWatch(round_trip_s=lambda neighbor: 0.0)
    seconds = [*range(1, 30), *range(50, 60)]
    assert [at for at in seconds if watch.observe({7: (5 * at, 0)}, at).long_unbalanced] == [7, 56]


@pytest.mark.parametrize(("packets", "pause_s"), [(0, 0.2), (1, 0.2), (2, 0.1), (500, 0.03)])
def test_counters_are_read_about_once_for_each_packet(packets: int, pause_s: float) -> None:
    pace = ReadingPace()
    pace.next_pause_s({1: 1, 2: 1}, 0.0)
    assert pace.next_pause_s({1: 1 + packets, 2: 2, 3: 1}, 0.2) == pause_s


@pytest.mark.parametrize(("has_relays", "pause_s"), [(True, 0.05), (False, 0.1)])
def test_a_node_with_relays_reads_twice_for_each_packet(has_relays, pause_s) -> None:
    pace = ReadingPace()
    pace.next_pause_s({1: 1}, 0.0, has_relays=has_relays)
    assert pace.next_pause_s({1: 3}, 0.2, has_relays=has_relays) == pause_s
