"""Runs a test as ``core/classics`` and ``core/guide`` choose, and shrinks the first failure.

The result of a search must depend only on its seed, although its runs are parallel and the guide
learns from them.  So the guide does not learn from whichever runs happen to be finished.  Run N
is chosen from exactly the first ``_results_needed(N)`` runs, and waits for these if necessary:
counted from 0, run 5 knows the first 4 results, and run 60 the first 49.  Results are also read in
the order of the runs, so the first failure is the same with any number of CPUs.

A time budget only decides where that series of runs ends.  Each shard has a separate series.
"""

from __future__ import annotations

import contextlib
import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.backlog import Backlog
from podwire.testing.search.core import classics
from podwire.testing.search.core.guide import Choice, Guide
from podwire.testing.search.mode import Mode, Pool
from podwire.testing.search.result import FAILS_WITHOUT_FAULTS, Result
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.shrinking import conclude, with_teardown
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.testing.search.core.guide import Hits
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.core.shards import Shard
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.extent import Extent
    from podwire.testing.search.mode import Save
    from podwire.testing.search.tally import Tally

# The limit in virtual time of the run without faults, and that of the others relative to it.
FIRST_LIMIT_S: Final = 3600
LIMIT_FACTOR: Final = 4
LIMIT_MARGIN_S: Final = 600
# The same in real time, for code that never awaits.
REAL_FACTOR: Final = 100
REAL_MARGIN_S: Final = 120
MAX_NAMED_FILES: Final = 5
PROGRESS_EVERY_S: Final = 10
# After each so many runs, one more may run in parallel.
LAG_DIVISOR: Final = 6


class _Lesson(NamedTuple):
    """What the guide learns from a run.  A sixth of all runs so far are waiting for that."""

    choice: Choice
    injected: tuple[Step, ...]
    reached: Mapping[CodeLocation, Hits]


def virtual_limit_s(first_s: float) -> int:
    """Return the limit in virtual time of later runs, from the virtual time of the first."""
    return math.ceil(first_s * LIMIT_FACTOR + LIMIT_MARGIN_S)


VIRTUAL_TIME: Final = Mode(FIRST_LIMIT_S, virtual_limit_s, conclude)


def explore(
    workers: Pool,
    extent: Extent,
    limit_s: int | None,
    tally: Tally,
    progress: Callable[[str], None],
    mode: Mode = VIRTUAL_TIME,
    save: Save = lambda _run, _outcome: None,
) -> Result:
    """Run a test without faults, and then with faults until one fails or ``extent`` is reached.

    ``limit_s`` is the user's limit for the time of a run, if there is one.  ``tally`` receives the
    runs, ``progress`` the messages for the user, and ``save`` the failure as soon as it is found.
    """
    search = _Search(workers, extent, limit_s, tally, progress, mode)
    result = search.result(save)
    if not result.suspects_leftovers or not (paths := workers.restore_output()):
        return result
    named = ", ".join(paths[:MAX_NAMED_FILES]) + (", ..." if paths[MAX_NAMED_FILES:] else "")
    progress(f"Runs may depend on what earlier runs wrote to {named}. Starting again.")
    tally.clear()
    return search.result(save)


def real_limit_s(first_s: float) -> float:
    """Return the limit in real time of later runs, from the real time of the first."""
    return first_s * REAL_FACTOR + REAL_MARGIN_S


def _results_needed(number: int) -> int:
    """Return from how many earlier runs the guide has learned when it chooses a run, from 0.

    Early runs profit most from the latest results.  Later, more of them run in parallel.
    """
    return max(0, number - 1 - number // LAG_DIVISOR)


class _Search:
    """The loop of a search; its time budget begins when it is created."""

    def __init__(
        self,
        workers: Pool,
        extent: Extent,
        limit_s: int | None,
        tally: Tally,
        progress: Callable[[str], None],
        mode: Mode,
    ) -> None:
        self._workers = workers
        self._extent = extent
        self._limit_s = limit_s
        self._tally = tally
        self._progress = progress
        self._mode = mode
        self._deadline = unfrozen_s() + (extent.budget_s or math.inf)
        # So many runs begin even after the deadline.  A search must not pass without any, and one
        # that starts again must get as far as the run that failed.
        self._min_runs = 1

    def result(self, save: Save) -> Result:
        """Search from the beginning."""
        began_at = unfrozen_s()
        seed = self._extent.seed
        # The *calm* run has no faults.  It measures the blocks, and sets later runs' limits.
        calm_run = Run(
            choice=Choice(seed, steps=()),
            limit_s=self._limit_s or self._mode.first_limit_s,
            setup_seed=seed,
            records=True,
            skips_teardown=True,
        )
        ((calm_run, calm),) = self._workers.results([calm_run], replacement=with_teardown)
        if isinstance(calm, Died):
            return Result("The first run, without faults, ended abnormally.", calm_run, calm)
        if calm.failure or calm.is_skipped:
            was_repeated = not calm_run.skips_teardown
            first = Result(FAILS_WITHOUT_FAULTS, calm_run, calm, suspects_leftovers=was_repeated)
            return first if calm.is_skipped else self._mode.conclude_first(first)
        self._workers.limit_s = real_limit_s(unfrozen_s() - began_at)
        self._tally.add(calm)

        with contextlib.closing(Backlog[_Lesson]()) as lessons:
            found = self._first_failure(self._runs(calm_run, calm, lessons), lessons)
        if found is None:
            summary = "; ".join(filter(None, (self._tally.summary(), self._mode.remark())))
            return Result(summary)
        assert found.outcome is not None
        assert found.run is not None
        if isinstance(found.outcome, Outcome):
            save(found.run.having(steps=found.outcome.injected), found.outcome)
        self._tally.add_failure(found.summary, found.outcome)
        if isinstance(found.outcome, Died):
            return found
        error = found.outcome.traceback.rstrip()
        self._progress(f"{found.summary} Shrinking; the error is:\n{error}")
        return self._mode.conclude(self._workers, calm_run, found, save)

    def _first_failure(self, runs: Iterator[Run], lessons: Backlog[_Lesson]) -> Result | None:
        """Execute runs until one fails; the others go to the tally and to ``lessons``."""
        own_runs = self._extent.own_runs
        of_all = "" if own_runs is None else f" of {own_runs}"
        reported_at = unfrozen_s()
        results = self._workers.results(runs, needs=self._needs, replacement=with_teardown)
        with contextlib.closing(results):
            for number, (run, outcome) in enumerate(results, 1):
                self._min_runs = max(self._min_runs, number)
                run_name = f"Run {number}{of_all} (seed {run.choice.seed})"
                if isinstance(outcome, Died):
                    return Result(f"{run_name} ended abnormally.", run, outcome)
                if outcome.failure:
                    faults = counted(len(outcome.injected), "fault")
                    return Result(f"{run_name} failed with {faults}.", run, outcome)
                if unfrozen_s() > reported_at + PROGRESS_EVERY_S:
                    reported_at = unfrozen_s()
                    runs_text = f"{number}{of_all} runs" if of_all else counted(number, "run")
                    self._progress(f"{runs_text} passed.")
                if self._mode.is_guided:
                    choice = run.choice._replace(guidance=None)
                    lessons.append(_Lesson(choice, outcome.injected, outcome.reached))
                self._tally.add(outcome)
        return None

    def _needs(self, number: int) -> int:
        return _results_needed(number) if self._mode.is_guided else 0

    def _runs(self, calm_run: Run, calm: Outcome, lessons: Backlog[_Lesson]) -> Iterator[Run]:
        """Yield the runs with faults; the caller appends their outcomes to ``lessons``."""
        seed, shard, own_runs = self._extent.seed, self._extent.shard, self._extent.own_runs
        # A correct block may wait for the end of its last fault.
        waiting_s = math.ceil(sum(scope.arguments.max_duration or 0 for scope in calm.scopes))
        template = calm_run._replace(
            limit_s=self._limit_s or self._mode.later_limit_s(calm.virtual_s) + waiting_s,
            lengths_s=calm.lengths_s,
            setup_seed=seed if calm.shares_setup else None,
        )
        name = "guide" if shard.total == 1 else f"guide {shard}"
        guide = Guide(seeded_rng(seed, name).random, calm.reached, shard)
        lists = map(classics.scenarios, calm.scopes, calm.lengths_s, strict=False)
        first = classics.first_run(calm.scopes, is_guided=guide.has_enough_moments)
        positions = classics.positions(max(map(len, lists), default=0), first)
        guide_numbers = itertools.count()
        learned = 0
        for number in itertools.count() if own_runs is None else range(own_runs):
            if number >= self._min_runs and unfrozen_s() >= self._deadline:
                return
            while learned < self._needs(number):
                guide.learn(*lessons.take())
                learned += 1
            run_seed = _seed_of(number, seed, shard)
            if (index := positions.get(shard.number_in_search(number))) is not None:
                yield template._replace(choice=guide.classic_run(index, run_seed))
            else:
                yield template._replace(choice=guide.choose(next(guide_numbers), run_seed))


def _seed_of(number: int, search_seed: int, shard: Shard) -> int:
    """Return the seed for a run of a shard, counted from 0."""
    if number == 0 and shard.total == 1:
        return search_seed
    rng = seeded_rng(search_seed, "explore", str(shard.number_in_search(number)))
    return shard.own_seed(rng.getrandbits(31))
