"""Shrinking with an oracle that fails only by chance, and the report about its result."""

from __future__ import annotations

import random
from collections import Counter
from typing import TYPE_CHECKING, cast

import pytest

from podwire.testing.search.core.chance import MAX_RUNS, REPEATS, Budget, Trials
from podwire.testing.search.core.guide import Choice
from podwire.testing.search.core.shrinker import shrink
from podwire.testing.search.core.steps import MS, SECOND, Step
from podwire.testing.search.realtime.conclusion import Conclusion
from podwire.testing.search.result import FAILS_WITHOUT_FAULTS, Result
from podwire.testing.search.runs import Run
from tests.support.search_outcomes import outcome_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable

    from podwire.testing.search.core.shrinker import Schedule
    from podwire.testing.search.realtime.pool import RealPool
    from podwire.testing.search.runs import Outcome

SEEDS = range(100)
AMPLE = Budget(MAX_RUNS, seconds=1000)


def faults(count: int) -> Schedule:
    """Return cuts of the pods p0, p1 and so on, at odd times."""
    return tuple(
        Step(number * SECOND + 123 * MS, 1700 * MS, "cut", (f"p{number}",))
        for number in range(count)
    )


def has(steps: Schedule, *pods: str) -> bool:
    return {*pods} <= {name for step in steps for name in step.names}


class Oracle:
    """Lets a schedule fail with a probability; each run takes one second."""

    def __init__(self, probability: Callable[[Schedule], float], seed: int = 0) -> None:
        self._probability, self._rng = probability, random.Random(seed)
        self.tried: list[Schedule] = []

    def run_all(self, schedules: Iterable[Schedule]) -> Generator[Schedule | None]:
        for steps in schedules:
            self.tried.append(steps)
            yield steps if self._rng.random() < self._probability(steps) else None

    def shrink(self, steps: Schedule, budget: Budget = AMPLE) -> Schedule:
        self.trials = Trials(steps, self.run_all, budget, lambda: len(self.tried))
        return shrink(steps, self.trials.first_failing)


@pytest.mark.parametrize(
    ("needed", "count", "probability", "at_least"),
    [(("p2",), 6, 0.5, 90), (("p9",), 14, 0.7, 90), (("p1", "p3"), 5, 0.7, 80)],
)
def test_a_failure_by_chance_usually_shrinks_to_the_faults_that_it_needs(
    needed: tuple[str, ...], count: int, probability: float, at_least: int
) -> None:
    shrunk = [
        Oracle(lambda steps: probability * has(steps, *needed), seed).shrink(faults(count))
        for seed in SEEDS
    ]
    assert all(has(steps, *needed) for steps in shrunk)
    assert sum(len(steps) <= 2 for steps in shrunk) >= at_least


def test_single_faults_come_first_and_the_best_is_repeated_before_the_worst_is_tried() -> None:
    steps = faults(8)
    longest = steps[3]._replace(for_us=9 * SECOND)
    oracle = Oracle(lambda _: 0)
    oracle.shrink((*steps[:3], longest, *steps[4:]))
    assert oracle.tried[0] == (longest,)
    assert all(len(each) == 1 for each in oracle.tried[:10])
    assert oracle.tried[:10].count((longest,)) == 2
    assert max(Counter(oracle.tried).values()) == REPEATS


def test_a_simpler_fault_that_rarely_fails_rarely_replaces_a_reliable_one() -> None:
    (step,) = faults(1)

    def probability(steps: Schedule) -> float:
        return 1 if steps[0].for_us >= SECOND else 0.2

    shrunk = [Oracle(probability, seed).shrink((step,)) for seed in SEEDS]
    assert sum(steps == (step._replace(at_us=0, for_us=SECOND),) for steps in shrunk) >= 80


@pytest.mark.parametrize(
    ("count", "budget", "runs"),
    [
        (6, Budget(7, 1000), 7),
        (6, Budget(60, 20), 20),
        (6, Budget(60, 1), 16),
        (2, Budget(60, 10), 5),
    ],
)
def test_no_run_begins_after_the_budget(count: int, budget: Budget, runs: int) -> None:
    oracle = Oracle(lambda _: 0)
    assert oracle.shrink(faults(count), budget) == faults(count)
    assert len(oracle.tried) == oracle.trials.run_count == runs
    assert oracle.trials.is_exhausted


def test_a_candidate_keeps_its_passes_for_later_questions() -> None:
    steps = faults(3)
    simpler = (*steps[:2], steps[2]._replace(for_us=SECOND))
    oracle = Oracle(lambda _: 0)
    trials = Trials(steps, oracle.run_all, AMPLE, lambda: 0)
    for _ in range(2):
        assert trials.first_failing([simpler]) is None
    assert oracle.tried == [simpler]
    for _ in range(2):
        assert trials.first_failing([(), steps[:2], simpler]) is None
    assert Counter(oracle.tried) == {simpler: REPEATS, steps[:2]: REPEATS}


def test_only_a_candidate_that_is_shorter_than_the_best_needs_no_confirmation() -> None:
    steps = faults(3)
    oracle = Oracle(lambda _: 1)
    trials = Trials(steps, oracle.run_all, AMPLE, lambda: 0)
    for candidate in (steps[:2], steps[1:]):
        assert trials.first_failing([candidate]) == candidate
    assert oracle.tried == [steps[:2], steps[1:], steps[1:]]


def test_a_long_test_gets_more_time() -> None:
    assert Budget.for_runs_of(1) == Budget.for_runs_of(10) == Budget(60, 90)
    assert Budget.for_runs_of(60).seconds == 360


class ScriptedPool:
    """Gives each run the failure that ``script`` returns for its faults and its repetition."""

    def __init__(self, script: Callable[[Schedule, int], str], *, starves: bool = False) -> None:
        self._script, self._starves = script, starves
        self.counts = Counter["Schedule"]()
        self.confirms = False
        self.saved: list[Run] = []

    def unconfirmed_results(self, runs: Iterable[Run]) -> Generator[tuple[Run, Outcome]]:
        for run in runs:
            steps = run.choice.steps or ()
            self.counts[steps] += 1
            outcome = outcome_of(self._script(steps, self.counts[steps]), steps)
            yield run, outcome._replace(is_starved=self._starves, traceback="of a replay")

    def confirmed(self, run: Run, starved: Outcome) -> Outcome:
        return outcome_of(starved.failure if self.confirms else "", run.choice.steps or ())

    def conclusion(self, steps: Schedule, summary: str = "Found.") -> Conclusion:
        found = Result(summary, Run(Choice(1), limit_s=9), outcome_of("Bug", steps))
        return Conclusion(cast("RealPool", self), found, lambda run, _: self.saved.append(run))


# The shrinker has no simpler form of these.
FIRST = Step(0, 0, "reset", ("a",))
SECOND_ONE = Step(0, 0, "reset", ("b",))
BOTH = (FIRST, SECOND_ONE)


def test_the_rate_comes_from_replays_after_the_shrinking() -> None:
    # The first failure selects the schedule.  Of the five runs after it, one passes.
    pool = ScriptedPool(lambda steps, nth: "Bug" if steps == (FIRST,) and nth != 3 else "")
    result = pool.conclusion(BOTH).of_later_run()
    assert result.summary.splitlines() == [
        "Found. Shrunk to 1 fault in 2 runs.",
        "This schedule failed in 4 of 5 replays.",
        "Without faults, the test passed 4 of 4 runs.",
    ]
    assert pool.counts[FIRST,] == 1 + 5
    assert result.run is not None
    assert result.run.choice.steps == (FIRST,)
    assert getattr(result.outcome, "traceback", "") == "of a replay"


def test_a_test_that_also_fails_without_faults_is_not_shrunk() -> None:
    pool = ScriptedPool(lambda _, nth: "Bug" if nth == 4 else "")
    result = pool.conclusion(BOTH).of_later_run()
    assert "The test also fails without faults, in 1 of 4 runs." in result.summary
    assert result.run is not None
    assert result.run.choice.steps == ()
    assert pool.counts == {(): 4}


def test_a_failure_that_never_recurs_is_reported_with_its_original_run() -> None:
    result = ScriptedPool(lambda _steps, _nth: "").conclusion(BOTH).of_later_run()
    assert "No simpler schedule failed in" in result.summary
    assert "The failure did not recur in 10 replays of this schedule" in result.summary
    assert (result.outcome, result.replays) == (outcome_of("Bug", BOTH), False)


def test_a_smaller_schedule_that_failed_only_once_gives_way_to_the_original() -> None:
    pool = ScriptedPool(lambda steps, nth: "Bug" if steps == BOTH or (steps and nth == 1) else "")
    result = pool.conclusion(BOTH).of_later_run()
    assert "then in 0 of 10 replays, so this report has the original faults" in result.summary
    assert "This schedule failed in 5 of 5 replays." in result.summary
    assert result.run is not None
    assert result.run.choice.steps == BOTH
    assert [len(run.choice.steps or ()) for run in pool.saved] == [1, 2]


def test_another_failure_does_not_count_but_is_named() -> None:
    pool = ScriptedPool(lambda steps, nth: ("Other" if nth > 3 else "Bug") if steps else "")
    summary = pool.conclusion((FIRST,)).of_later_run().summary
    assert "failed in 3 of 5 replays (2 failed in another way: Other)." in summary


@pytest.mark.parametrize(
    ("confirms", "text"),
    [
        (True, "recurred in 4 of 4 replays (the host was overloaded during 3 of these failures)"),
        (False, "did not recur in 4 replays (4 failed only while the host was overloaded)"),
    ],
)
def test_failures_of_starved_replays_count_only_if_confirmed(confirms: bool, text: str) -> None:
    pool = ScriptedPool(lambda _steps, _nth: "Bug", starves=True)
    pool.confirms = confirms
    summary = pool.conclusion((), FAILS_WITHOUT_FAULTS).of_first_run().summary
    assert text in summary
    assert (FAILS_WITHOUT_FAULTS in summary) == confirms
