"""Shrinks a failure in real time, and reports how often the result fails.

1. The test runs several times without faults, to see whether the faults matter at all.
2. ``core/shrinker`` simplifies the schedule, with the repeated runs of ``core/chance``.
3. Fresh replays measure how often the smallest schedule fails.  If it never does, the original
   schedule is measured and reported instead.
"""

from __future__ import annotations

import contextlib
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.core.chance import Budget, Trials
from podwire.testing.search.core.shrinker import shrink
from podwire.testing.search.core.steps import in_order
from podwire.testing.search.realtime.rates import measure, measure_rare
from podwire.testing.search.runs import Outcome

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable

    from podwire.testing.search.core.shrinker import Schedule
    from podwire.testing.search.mode import Save
    from podwire.testing.search.realtime.pool import RealPool
    from podwire.testing.search.realtime.rates import Rate
    from podwire.testing.search.result import Result

# The time limit of the run without faults, and that of the others relative to it.
FIRST_LIMIT_S: Final = 600
LIMIT_FACTOR: Final = 4
LIMIT_MARGIN_S: Final = 120
# The repetitions of a failed run without its faults.
CONTROL_RUNS: Final = 4
SHARED_STATE: Final = (
    "The test depends on its seed or on timing, or its runs share something, such as a port of the "
    "host or data outside tmp_path."
)


def later_limit_s(first_s: float) -> int:
    """Return the time limit of later runs, from the length of the first."""
    return math.ceil(first_s * LIMIT_FACTOR + LIMIT_MARGIN_S)


class Conclusion:
    """Examines one failed run."""

    def __init__(
        self, pool: RealPool, found: Result, save: Save = lambda _run, _outcome: None
    ) -> None:
        assert found.run is not None
        assert isinstance(found.outcome, Outcome)
        self._pool = pool
        self._found = found
        self._save = save
        self._original = found.outcome
        self._steps = in_order(self._original.injected)
        self._run = found.run.having(steps=self._steps, guidance=None)

    def of_first_run(self) -> Result:
        """Report the failure of the search's first run, which has no faults."""
        rate = measure(self._pool, self._run, self._is_same, CONTROL_RUNS)
        if not rate.same:
            text = "The first run, without faults, failed. The failure did not recur in"
            return self._result(f"{text} {counted(rate.total, 'replay')}{_remarks(rate)}.", rate)
        text = f"{self._found.summary} The failure recurred in {rate.share('replay')}"
        return self._result(f"{text}{_remarks(rate)}.", rate)

    def of_later_run(self) -> Result:
        """Report the failure of a run that follows a passed run without faults."""
        summary = self._found.summary
        control = measure(self._pool, self._run.having(steps=()), self._is_same, CONTROL_RUNS)
        if control.same:
            text = f"The test also fails without faults, in {control.share('run')}"
            return self._result(
                f"{summary}\n{text}{_remarks(control)}. {SHARED_STATE}", control, steps=()
            )
        passed = f"{len(control.passed)} of {counted(control.total, 'run')}"
        ending = f"Without faults, the test passed {passed}{_remarks(control)}."

        steps, shrinking = self._shrink(control)
        summary += f" {shrinking}"
        rate = measure_rare(self._pool, self._run.having(steps=steps), self._is_same)
        if not rate.same and steps != self._steps:
            summary += (
                f"\nThat schedule failed during shrinking, but then in {rate.share('replay')}, so "
                "this report has the original faults."
            )
            self._save(self._run, self._original)
            steps, rate = self._steps, measure(self._pool, self._run, self._is_same)
        if rate.same:
            verdict = f"This schedule failed in {rate.share('replay')}{_remarks(rate)}."
        else:
            verdict = (
                f"The failure did not recur in {counted(rate.total, 'replay')} of this schedule"
                f"{_remarks(rate)}: it depends on rare timing, or on something other than faults."
            )
        return self._result(f"{summary}\n{verdict}\n{ending}", rate, steps)

    def _shrink(self, control: Rate) -> tuple[Schedule, str]:
        """Return the smallest schedule that was seen to fail, and a sentence about the effort."""
        began_at = unfrozen_s()
        run_s = min((outcome.virtual_s for outcome in control.passed), default=0)
        trials = Trials(
            self._steps,
            self._run_all,
            Budget.for_runs_of(run_s),
            lambda: unfrozen_s() - began_at,
        )

        def first_failing(candidates: Iterable[Schedule]) -> Schedule | None:
            if (began := trials.first_failing(candidates)) is not None:
                self._save(self._run.having(steps=began), self._original)
            return began

        steps = in_order(shrink(self._steps, first_failing, self._original.hosts))
        faults, runs = counted(len(steps), "fault"), counted(trials.run_count, "run")
        if trials.is_exhausted and len(steps) > 1:
            return steps, f"Shrinking stopped at {faults}, after {runs}."
        if steps == self._steps:
            return steps, f"No simpler schedule failed in {runs}."
        return steps, f"Shrunk to {faults} in {runs}."

    def _run_all(self, schedules: Iterable[Schedule]) -> Generator[Schedule | None]:
        runs = (self._run.having(steps=steps) for steps in schedules)
        # Only the final replays are reported, so only their failures need a confirmation.
        with contextlib.closing(self._pool.unconfirmed_results(runs)) as results:
            for _, outcome in results:
                if isinstance(outcome, Outcome) and self._is_same(outcome):
                    yield in_order(outcome.injected)
                else:
                    yield None

    def _is_same(self, outcome: Outcome) -> bool:
        return outcome.failure == self._original.failure

    def _result(self, summary: str, rate: Rate, steps: Schedule = ()) -> Result:
        """Return a result that shows a failed replay, or else the original run."""
        return self._found._replace(
            summary=summary,
            run=self._run.having(steps=steps),
            outcome=rate.same[0] if rate.same else self._original,
            replays=bool(rate.same),
        )


def _remarks(rate: Rate) -> str:
    remarks = rate.remarks()
    return f" ({'; '.join(remarks)})" if remarks else ""
