"""Warnings about repeated problems are rate-limited."""

from __future__ import annotations

from podwire.emulator.base.rate_limited_warnings import (
    MAX_WARNINGS,
    REPEAT_S,
    SHOW_S,
    RateLimitedWarnings,
)


def test_a_problem_is_logged_once_a_minute_and_shown_until_it_is_over() -> None:
    notes = RateLimitedWarnings()
    assert notes.add("a", "a is wrong", 0.0) == "a is wrong"
    lines = [notes.add("a", "a is wrong", 0.1 * n) for n in range(1, 10 * int(REPEAT_S))]
    assert {*lines} == {None}
    assert notes.add("a", "a is wrong", REPEAT_S) == "a is wrong (600 times more)"
    assert notes.add("a", "a is worse", REPEAT_S) == "a is worse"
    assert notes.current(REPEAT_S + SHOW_S) == ["a is worse"]
    assert notes.current(REPEAT_S + SHOW_S + 1) == []


def test_any_number_of_different_problems_are_few_lines() -> None:
    notes = RateLimitedWarnings()
    lines = [notes.add(str(n), "wrong", 0.0) for n in range(10_000)]
    assert lines.count("wrong") == len(notes.current(0.0)) == MAX_WARNINGS
    assert notes.others == 10_000 - MAX_WARNINGS
    notes.remove("0")
    assert notes.add("new", "wrong", 0.0) == "wrong"
