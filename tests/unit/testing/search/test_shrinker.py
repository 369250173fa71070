"""The simpler schedules that shrinking tries, and the one that it returns."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.search.core.shrinker import shrink
from podwire.testing.search.core.steps import MS, SECOND, Step

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

Schedule = tuple[Step, ...]
# No time or duration is simpler than these.
SIMPLEST = Step(0, 10 * MS, "cut", ("a",))


def shrunk(steps: Iterable[Step], fails: Callable[[Schedule], Any], hosts: Any = ()) -> Schedule:
    def first_failing(candidates: Iterable[Schedule]) -> Schedule | None:
        return next((each for each in candidates if each and fails(each)), None)

    return shrink(tuple(steps), first_failing, hosts)


def tried(*steps: Step, hosts: Any = ()) -> list[Schedule]:
    """Return the candidates, in their order, if none of them fails."""
    candidates: list[Schedule] = []
    assert shrunk(steps, candidates.append, hosts) == steps
    return candidates


def named(names: Iterable[str]) -> list[Step]:
    """Return simple steps, each in its own block."""
    return [SIMPLEST._replace(places=(name,), block=block) for block, name in enumerate(names)]


def names_of(steps: Schedule) -> str:
    return "".join(step.places[0] for step in steps)


def test_a_test_that_fails_without_faults_needs_none() -> None:
    assert shrink((SIMPLEST,), lambda candidates: next(iter(candidates))) == ()


def test_nothing_is_simpler_than_a_short_cut_at_the_start() -> None:
    assert tried(SIMPLEST) == []


def test_single_faults_are_tried_from_the_last_and_then_ever_smaller_parts_are_removed() -> None:
    assert (
        " ".join(map(names_of, tried(*named("abcde"))))
        == "e d c b a cde abe abcd bcde acde abde abce abcd"
    )
    assert names_of(tried(*named("abcdefgh"))[0]) == "h"
    assert [len(each) for each in tried(*named("abcdefghi"))] == [5, 5, 8] + [7] * 4 + [8] * 10


def test_any_subset_of_the_faults_that_the_failure_needs_is_found() -> None:
    for size in (1, 2, 3):
        for needed in itertools.combinations("abcdef", size):
            result = shrunk(
                named("abcdef"), lambda steps, needed=needed: {*needed} <= {*names_of(steps)}
            )
            assert names_of(result) == "".join(needed)


def test_later_faults_of_the_block_move_up_when_one_is_removed() -> None:
    def step(name: str, at_us: int, for_us: int, block: int = 0) -> Step:
        return Step(at_us, for_us, "cut", (name,), block=block)

    steps = (
        step("a", 10, 50),
        step("b", 30, 7),
        step("c", 70, 1),
        step("d", 5, 2, 1),
        step("e", 9, 1, 1),
    )
    removals = 5 + 3 + 5
    moved = [
        [(each.places[0], each.at_us) for each in candidate]
        for candidate in tried(*steps)[removals:][:6]
    ]
    unmoved = [("a", 10), ("b", 30), ("c", 70), ("d", 5), ("e", 9)]
    assert moved == [
        # By the duration of the removed fault, and then to its start.
        [("b", 0), ("c", 20), *unmoved[3:]],
        [("b", 10), ("c", 50), *unmoved[3:]],
        [("a", 10), ("c", 63), *unmoved[3:]],
        [("a", 10), ("c", 30), *unmoved[3:]],
        [*unmoved[:3], ("e", 7)],
        [*unmoved[:3], ("e", 5)],
    ]


def test_each_of_up_to_four_faults_is_tried_alone_at_16_times_with_the_longest_duration() -> None:
    cut, reset, hang = (
        Step(5, 7, "cut", ("a",)),
        Step(160, 0, "reset", ("a",)),
        Step(9, 30, "hang", ("a",), block=1),
    )
    alone = [candidate[0] for candidate in tried(cut, reset, hang) if len(candidate) == 1]
    lengthened = cut._replace(for_us=30), reset, hang
    assert alone[3:] == [
        step._replace(at_us=at_us) for at_us in range(0, 160, 10) for step in lengthened
    ]
    assert sum(len(each) == 1 for each in tried(*named("abcd"))) == 4 + 4 * 16
    assert sum(len(each) == 1 for each in tried(*named("ab"))) == 2 + 2 + 2 * 16


@pytest.mark.parametrize(
    ("at_ms", "starts_ms"),
    [
        (0.5, [0]),
        (1, [0]),
        (7.5, [0, 7, 8]),
        (67, [0, 60, 70]),
        (200, [0, 100]),
        (1000, [0]),
        (7000, [0, 1000, 2000, 5000]),
        (640, [0, 100, 200, 500, 600, 700]),
        (2345.6, [0, 1000, 2000, 3000, 100, 200, 500, 2300, 2400, 2340, 2350, 2345, 2346]),
    ],
)
def test_starts_are_tried_from_the_roundest_to_the_precision_of_the_original(
    at_ms: float, starts_ms: list[int]
) -> None:
    candidates = tried(SIMPLEST._replace(at_us=round(at_ms * MS)))
    assert candidates == [(SIMPLEST._replace(at_us=start * MS),) for start in starts_ms]


ROUND_MS = [10, 100, 200, 500, *(1000 * each for each in (1, 2, 3, 5, 10, 15, 20, 30, 45, 60))]


def test_a_duration_becomes_the_shortest_round_one_that_fails() -> None:
    for previous_ms, round_ms in itertools.pairwise([0, *ROUND_MS]):
        needed_us = previous_ms * MS + 1
        for original_us in (needed_us, round_ms * MS, 99 * SECOND):
            step = SIMPLEST._replace(for_us=original_us)
            (result,) = shrunk(
                [step], lambda steps, needed_us=needed_us: steps[0].for_us >= needed_us
            )
            assert result.for_us == round_ms * MS


def test_the_shortest_duration_is_tried_first_and_the_others_are_bisected() -> None:
    def durations_ms(for_ms: int) -> list[int]:
        return [step.for_us // MS for (step,) in tried(SIMPLEST._replace(for_us=for_ms * MS))]

    assert durations_ms(2000) == [10, 500, 1000]
    assert durations_ms(2500) == [10, 500, 2000, 3000]
    assert durations_ms(100) == [10]
    assert durations_ms(61_000)[-1] == 60_000
    assert tried(Step(0, 0, "reset", ("a",))) == []


def test_a_delay_is_reduced_but_a_loss_is_kept() -> None:
    delay = SIMPLEST._replace(fault="impair", options=(("delay", "3s"),))
    for enough in (["3s"], ["3s", "1s", "300ms"], ["3s", "20ms"]):
        (result,) = shrunk([delay], lambda steps, enough=enough: steps[0].options[0][1] in enough)
        assert result.options == (("delay", enough[-1]),)
    for options in (("loss", 80), ("delay", "20ms"), ("delay", "7s")):
        assert tried(delay._replace(options=(options,))) == []


def test_a_kind_is_simplified_only_to_one_that_its_block_has_had() -> None:
    one_way = SIMPLEST._replace(places=("b",), options=(("one_way", True),))

    def fails(steps: Schedule) -> bool:
        return "b" in names_of(steps)

    assert shrunk([SIMPLEST, one_way], fails) == (one_way._replace(options=()),)
    assert shrunk([SIMPLEST._replace(block=1), one_way], fails) == (one_way,)


def test_a_crash_or_hang_of_a_node_is_tried_on_each_of_its_pods() -> None:
    hosts = [("a", "node"), ("b", "other"), ("c", "node")]
    hang = SIMPLEST._replace(fault="hang", places=("node",))
    assert tried(hang, hosts=hosts) == [(hang._replace(places=(pod,)),) for pod in "ac"]
    assert tried(hang._replace(fault="poweroff"), hosts=hosts) == []


def test_a_partition_is_tried_with_one_name_on_each_side() -> None:
    candidates = tried(SIMPLEST._replace(places=("a,b", "c,d")))
    assert ["".join(step.places) for (step,) in candidates] == ["ac", "ad", "bc", "bd"]
    assert len(tried(SIMPLEST._replace(places=("a", "c,d")))) == 2


def test_a_second_round_uses_what_the_first_has_simplified_and_is_the_last() -> None:
    def fails(steps: Schedule) -> bool:
        # Each fault can begin at 0 only after the next one does.
        is_early = [step.at_us == 0 for step in steps]
        return len(steps) == 3 and is_early == sorted(is_early)

    steps = [step._replace(at_us=SECOND) for step in named("abc")]
    assert [step.at_us for step in shrunk(steps, fails)] == [SECOND, 0, 0]
