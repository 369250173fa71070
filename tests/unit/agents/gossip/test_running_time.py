"""A member's clock stands still while its process does not run."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core.running_time import RunningTime


def clock_with_timer(at: float) -> RunningTime:
    clock = RunningTime(0.0)
    assert clock.set_timer(at) == at
    return clock


def test_a_timer_that_is_slightly_late_is_no_stall() -> None:
    clock = clock_with_timer(0.0)
    assert (clock.convert(0.1), clock.last) == (0.1, 0.1)
    assert (clock.missed_s, clock.recent_stalls_s) == (0, 0)


def test_after_a_stall_the_clock_resumes_shortly_before_the_missed_timer() -> None:
    clock = clock_with_timer(1.0)
    assert clock.convert(6.0) == 0.95
    assert (clock.missed_s, clock.set_timer(1.0)) == pytest.approx((5.05, 6.05))
    assert clock.convert(6.02) == pytest.approx(0.97)


def test_the_time_never_goes_back() -> None:
    clock = clock_with_timer(10.0)
    assert [clock.convert(now) for now in (9.99, 4.99, 4.995)] == pytest.approx([9.99, 9.99, 9.995])
    assert clock.missed_s == pytest.approx(-5)
    assert clock.convert(60.0) == pytest.approx(9.995)


def test_a_timer_is_due_despite_a_rounding_error() -> None:
    for read in (RunningTime.convert, RunningTime.follow):
        clock = clock_with_timer(1.0)
        times = [read(clock, now) for now in (0.999, 1 - 1e-9, 1.001)]
        assert times == [0.999, 1.0, 1.001]


def test_memberlist_s_clock_counts_a_stall() -> None:
    clock = clock_with_timer(1.0)
    assert (clock.follow(6.0), clock.last, clock.missed_s) == (6.0, 6.0, 0)


def test_recent_stalls_add_up_to_two_seconds_and_halve_in_four() -> None:
    clock = clock_with_timer(10.0)
    clock.convert(10.0)

    def stall(seconds: float) -> float:
        clock.convert(clock.set_timer(clock.last) + seconds)
        return clock.recent_stalls_s

    assert [stall(0.5), stall(1.0), stall(1.0)] == pytest.approx([0.5, 1.5, 2.0])
    clock.convert(clock.set_timer(clock.last + 8))
    assert clock.recent_stalls_s == pytest.approx(0.5)
