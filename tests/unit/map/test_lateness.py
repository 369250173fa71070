"""Whether a late machine is silent, or the map is waiting for it."""

from __future__ import annotations

from podwire.map.core.lateness import (
    CATCH_UP_S,
    FIRST_RESPONSE_EXTRA_S,
    Delay,
    Lateness,
    Verdict,
)

LIMIT_S = 2.0


def late(names: str, waited_s: float, *, has_responded: bool = True) -> dict[str, Delay]:
    return dict.fromkeys(names, Delay(waited_s, LIMIT_S, has_responded))


def test_a_machine_that_stops_responding_is_silent_at_its_limit() -> None:
    assert Lateness().judge(late("a", LIMIT_S), 3, 0) == Verdict()
    assert Lateness().judge(late("a", 2.1), 3, 0) == Verdict(silent=frozenset("a"))
    assert Lateness().judge(late("a", 2.1), 1, 0) == Verdict(silent=frozenset("a"))


def test_a_first_response_may_take_longer_but_not_forever() -> None:
    limit_s = LIMIT_S + FIRST_RESPONSE_EXTRA_S
    in_time, too_late = (late("a", limit_s + extra, has_responded=False) for extra in (0, 0.1))
    assert Lateness().judge(in_time, 3, 0) == Verdict(waiting=frozenset("a"))
    assert Lateness().judge(too_late, 3, 0) == Verdict(silent=frozenset("a"))


def test_many_late_machines_are_one_problem_however_long_they_take() -> None:
    for names, machines in (("ab", 3), ("abcdefghi", 40)):
        verdict = Lateness().judge(late(names, 600), machines, 0)
        assert verdict == Verdict(waiting=frozenset(names), is_widespread=True)
    assert Lateness().judge(late("ab", 3), 4, 0) == Verdict(silent=frozenset("ab"))


def test_the_first_of_many_to_reach_its_limit_is_not_silent() -> None:
    verdict = Lateness().judge(late("a", 2.1) | late("bc", 1.8), 4, 0)
    assert verdict == Verdict(waiting=frozenset("a"), is_widespread=True)


def test_the_last_of_many_gets_time_to_catch_up() -> None:
    lateness = Lateness()
    lateness.judge(late("abc", 30), 4, 30)
    assert lateness.judge(late("a", 31), 4, 30 + CATCH_UP_S) == Verdict(waiting=frozenset("a"))
    assert lateness.judge(late("a", 40), 4, 31 + CATCH_UP_S) == Verdict(silent=frozenset("a"))


def test_a_busy_host_hides_neither_a_stopped_machine_nor_a_silent_one() -> None:
    lateness = Lateness()
    lateness.judge(late("a", 3), 6, 0)
    stopped = {"b": Delay(0.1, LIMIT_S, has_responded=False, is_stopped=True)}
    verdict = lateness.judge(late("acde", 9) | stopped, 6, 6)
    assert verdict == Verdict(frozenset("ab"), frozenset("cde"), is_widespread=True)
