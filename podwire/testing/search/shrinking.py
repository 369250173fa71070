"""Confirms and shrinks a failure in virtual time, where one run decides about a schedule."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.core.shrinker import shrink
from podwire.testing.search.core.steps import in_order
from podwire.testing.search.result import SEED_FAILS_WITHOUT_FAULTS, Result
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.testing.search.core.shrinker import Schedule
    from podwire.testing.search.mode import Pool, Save

MAX_SHRINK_RUNS: Final = 300
LEFTOVERS: Final = (
    "the run without faults passed at first, but fails when it is repeated. Podwire restores only "
    "the files that Python code changes, not those of subprocesses and C libraries, nor the data "
    "of a server. Reset that state at the start of the test, or keep the files in tmp_path."
)


def conclude(workers: Pool, calm_run: Run, found: Result, save: Save) -> Result:
    """Return the simplest form of a failure that a search has found, or its real cause."""
    assert found.run is not None
    assert isinstance(found.outcome, Outcome)
    result = _Shrinker(workers, found.run, found.outcome, save).result(found.summary)
    return _blame_leftovers(workers, calm_run, result) or result


def with_teardown(run: Run, outcome: Outcome | Died) -> Run | None:
    """Return the run to repeat if skipping its teardown may have changed its outcome."""
    if isinstance(outcome, Outcome) and outcome.needs_teardown:
        return run._replace(skips_teardown=False)
    return None


def _blame_leftovers(workers: Pool, calm_run: Run, result: Result) -> Result | None:
    """Return another result if the cause of a failure is what earlier runs have left behind."""
    if result.replays and result.run is not None and result.run.choice.steps:
        return None
    ((_, calm),) = workers.results([calm_run], replacement=with_teardown)
    if isinstance(calm, Died) or not calm.failure:
        return None
    summary = "The test fails because of files or other state that an earlier run left."
    return Result(
        summary, calm_run, Died(f"{LEFTOVERS}\n\n{calm.traceback}"), suspects_leftovers=True
    )


class _Shrinker:
    """Runs the schedules that ``core/shrinker`` proposes, with the seed of a failed run."""

    def __init__(self, workers: Pool, run: Run, outcome: Outcome, save: Save) -> None:
        self._save = save
        self._workers = workers
        # The failed run, with its faults as a fixed schedule.
        fixed = run.having(steps=in_order(outcome.injected), guidance=None)
        self._run = fixed._replace(records=False, skips_teardown=False)
        self._original = outcome
        # For each schedule that was run: the faults that began if it failed like the original, and
        # otherwise None.
        self._tried: dict[Schedule, Schedule | None] = {}
        self._run_count = 0

    def result(self, summary: str) -> Result:
        """Confirm the failure and shrink it; ``summary`` is the sentence that reports it."""
        steps = self._first_failing([self._run.choice.steps or ()])
        if steps is None:
            return Result(
                summary, self._run, self._original, replays=False, suspects_leftovers=True
            )
        # Without the random delays, the faults have the same effect in ``schedule()``.
        needs_jitter = not self._drop_jitter(steps)
        if steps:
            steps = in_order(shrink(steps, self._first_failing, self._original.hosts))
        is_exhausted = self._run_count >= MAX_SHRINK_RUNS
        if needs_jitter:
            # The simpler schedule may no longer need them.
            needs_jitter = not self._drop_jitter(steps)

        faults, runs = counted(len(steps), "fault"), counted(self._run_count, "run")
        if not steps:
            summary += SEED_FAILS_WITHOUT_FAULTS
        elif is_exhausted:
            summary += f" Shrinking stopped at {faults}, after {runs}."
        else:
            summary += f" Shrunk to {faults} in {runs}."
        if needs_jitter:
            summary += " The failure also depends on the timing that the seed chose."
        return Result(summary, self._run.having(steps=steps), self._original)

    def _drop_jitter(self, steps: Schedule) -> bool:
        """Return whether a schedule fails without the random delays, and if so, stop using them."""
        self._run_count += 1
        ((_, outcome),) = self._workers.results([self._run.having(steps=steps, jitter_us=None)])
        if self._failing_steps(outcome) is None:
            return False
        self._run = self._run.having(jitter_us=None)
        # The earlier results were obtained with the delays.
        self._tried = {steps: steps}
        return True

    def _first_failing(self, candidates: Iterable[Schedule]) -> Schedule | None:
        """Return the faults that began in the first candidate that fails like the original.

        Workers run later candidates in advance.  Only the results that are read here are counted
        and remembered, so the number of workers makes no difference.
        """
        distinct = [*dict.fromkeys(map(in_order, candidates))]
        untried = [steps for steps in distinct if steps not in self._tried]
        runs_left = max(0, MAX_SHRINK_RUNS - self._run_count)
        runs = (self._run.having(steps=steps) for steps in untried[:runs_left])
        with contextlib.closing(self._workers.results(runs)) as results:
            for steps in distinct:
                if steps not in self._tried:
                    result = next(results, None)
                    if result is None:  # no runs are left
                        continue
                    _, outcome = result
                    self._run_count += 1
                    self._tried[steps] = self._failing_steps(outcome)
                if (began := self._tried[steps]) is not None:
                    self._save(self._run.having(steps=began), self._original)
                    return began
        return None

    def _failing_steps(self, outcome: Outcome | Died) -> Schedule | None:
        """Return the faults that began in a run if it failed like the original, or None."""
        if isinstance(outcome, Outcome) and outcome.failure == self._original.failure:
            return in_order(outcome.injected)
        return None
