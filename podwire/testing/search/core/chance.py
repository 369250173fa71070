"""Shrinks a schedule whose failure is a matter of chance, as it is in real time.

``core/shrinker`` asks which of several candidates fails.  In virtual time, one run answers that.
In real time, a pass proves little, and each run takes seconds, so ``Trials`` answers as follows:

- A candidate with fewer faults is accepted when it fails once.  It gets up to ``REPEATS`` runs.
  The most promising candidates are repeated before the least promising get their first run.
- A candidate that only simplifies a fault, such as a rounder time, must fail ``CONFIRMATIONS``
  times without a pass.  A prettier schedule is not worth one that rarely fails.
- When the ``Budget`` is spent, all further candidates are rejected.

The runs that select a schedule overstate how often it fails, so the caller measures it again.
"""

from __future__ import annotations

import contextlib
import itertools
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.search.core.steps import SECOND, in_order

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

    from podwire.testing.search.core.shrinker import Schedule

    # Runs schedules, possibly in advance.  For each, in order, it yields the faults that began if
    # the run failed like the original, and otherwise None.
    RunAll = Callable[[Iterable[Schedule]], Generator[Schedule | None]]

REPEATS: Final = 3
CONFIRMATIONS: Final = 2
# Of the shorter schedules that the shrinker proposes together, only the first are tried.
MAX_CANDIDATES: Final = 12
# The best candidate gets its second run together with the first run of the one with this rank.
REPEAT_RANK: Final = 5
MAX_RUNS: Final = 60
# The time for shrinking, if a run takes up to TYPICAL_RUN_S.  Longer tests get more in proportion.
BUDGET_S: Final = 90
TYPICAL_RUN_S: Final = 15
# A schedule with so few faults is easy to read, and gets only a part of the time.
FEW_FAULTS: Final = 2
FEW_FAULTS_SHARE: Final = 0.5
# A longer one gets this many runs in any case, so that a busy host does not prevent shrinking.
MIN_RUNS: Final = 16


class Budget(NamedTuple):
    """The limits after which shrinking starts no more runs."""

    runs: int
    seconds: float

    @classmethod
    def for_runs_of(cls, run_s: float) -> Budget:
        """Return the budget for a test whose run without faults takes ``run_s``."""
        return cls(MAX_RUNS, BUDGET_S * max(1, run_s / TYPICAL_RUN_S))

    def allows(self, runs: int, elapsed_s: float, faults: int) -> bool:
        """Return whether another run may begin, if the best schedule has ``faults`` faults."""
        if runs >= self.runs:
            return False
        if faults <= FEW_FAULTS:
            return elapsed_s < self.seconds * FEW_FAULTS_SHARE
        return elapsed_s < self.seconds or runs < MIN_RUNS


class Trials:
    """Provides ``first_failing`` for ``core/shrinker``, from repeated runs."""

    def __init__(
        self, steps: Schedule, run_all: RunAll, budget: Budget, elapsed_s: Callable[[], float]
    ) -> None:
        """``steps`` is the schedule that has failed; ``elapsed_s`` measures the shrinking."""
        self._best = steps
        self._run_all = run_all
        self._budget = budget
        self._elapsed_s = elapsed_s
        self._passes = Counter["Schedule"]()
        # The runs that have begun, including those that were cancelled.
        self.run_count = 0
        # Whether the budget has prevented a run.
        self.is_exhausted = False

    def first_failing(self, candidates: Iterable[Schedule]) -> Schedule | None:
        """Return the faults of a candidate that is accepted, or None."""
        # The caller has already measured the test without faults.
        distinct = [steps for steps in dict.fromkeys(map(in_order, candidates)) if steps]
        if any(len(steps) < len(self._best) for steps in distinct):
            found = self._any_failing(distinct[:MAX_CANDIDATES])
        else:
            found = next(filter(self._fails_reliably, distinct), None)
        if found is not None:
            self._best = found
        return found

    def _any_failing(self, candidates: Sequence[Schedule]) -> Schedule | None:
        planned = [*self._in_order_of_promise(candidates)]
        with contextlib.closing(self._run_all(self._within_budget(planned))) as results:
            for steps, began in zip(planned, results, strict=False):
                if began is not None:
                    return began
                self._passes[steps] += 1
        return None

    def _in_order_of_promise(self, candidates: Sequence[Schedule]) -> Iterator[Schedule]:
        """Yield each candidate once for each run that it may still get."""
        turns = [
            ((attempt + 1) * (rank + REPEAT_RANK), rank, steps)
            for rank, steps in enumerate(_ranked(candidates))
            for attempt in range(self._passes[steps], REPEATS)
        ]
        return (steps for _, _, steps in sorted(turns, key=lambda turn: turn[:2]))

    def _fails_reliably(self, steps: Schedule) -> bool:
        if self._passes[steps]:
            return False
        failures = 0
        repeated = self._within_budget(itertools.repeat(steps, CONFIRMATIONS))
        with contextlib.closing(self._run_all(repeated)) as results:
            for began in results:
                if began is None:
                    self._passes[steps] += 1
                    return False
                failures += 1
        return failures == CONFIRMATIONS

    def _within_budget(self, planned: Iterable[Schedule]) -> Iterator[Schedule]:
        for steps in planned:
            if not self._budget.allows(self.run_count, self._elapsed_s(), len(self._best)):
                self.is_exhausted = True
                return
            self.run_count += 1
            yield steps


def _ranked(candidates: Sequence[Schedule]) -> list[Schedule]:
    """Return the single faults from the longest, and then the other candidates in their order."""
    singles = [steps for steps in candidates if len(steps) == 1]
    # A momentary fault, such as a reset, disturbs a program about as much as one of a second.
    singles.sort(key=lambda steps: -(steps[0].for_us or SECOND))
    return singles + [steps for steps in candidates if len(steps) > 1]
