"""Runs a test with many seeds, and shrinks the first failure."""

from __future__ import annotations

import contextlib
import math
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.testing.instances.errors import MAX_ERRORS
from podwire.emulator.testing.search.core.shrinker import shrink
from podwire.emulator.testing.search.core.steps import in_order
from podwire.emulator.testing.search.runs import Outcome, Run
from podwire.emulator.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.testing.search.core.shrinker import Minimize, Schedule
    from podwire.emulator.testing.search.workers import Workers

# The limit in virtual time of the run without faults, and that of the others relative to it.
FIRST_LIMIT_S: Final = 3600
LIMIT_FACTOR: Final = 4
LIMIT_MARGIN_S: Final = 600
# The same in real time, for code that never awaits.
REAL_FACTOR: Final = 100
REAL_MARGIN_S: Final = 120
MAX_SHRINK_RUNS: Final = 300
PROGRESS_EVERY_S: Final = 10


class Result(NamedTuple):
    """``run`` is None if the search passed; otherwise it ended with ``outcome``."""

    summary: str
    run: Run | None = None
    outcome: Outcome | Died | None = None
    replays: bool = True
    # The distinct errors of served code in runs that passed.
    served_errors: tuple[str, ...] = ()


def explore(
    workers: Workers[Run, Outcome],
    seed: int,
    count: int,
    limit_s: int | None,
    minimize: Minimize,
    progress: Callable[[str], None],
) -> Result:
    """Search with ``count`` seeds, of which ``seed`` is the first."""
    began_at = time.monotonic()
    ((calm, first),) = workers.results([Run(seed, (), limit_s or FIRST_LIMIT_S)])
    if isinstance(first, Died):
        return Result("The first run, without faults, ended abnormally.", calm, first)
    if first.failure or first.is_skipped:
        return Result("The test fails without any fault.", calm, first)
    workers.limit_s = REAL_MARGIN_S + REAL_FACTOR * (time.monotonic() - began_at)
    limit_s = limit_s or math.ceil(first.virtual_s * LIMIT_FACTOR + LIMIT_MARGIN_S)
    seeds = (
        seeded_rng(seed, "explore", str(number)).getrandbits(31) if number else seed
        for number in range(count)
    )
    faults = skipped = 0
    errors = {place: f"Without faults: {text}" for place, text in first.served_errors}
    reported_at = began_at
    results = workers.results(Run(each, None, limit_s, first.lengths_s) for each in seeds)
    for number, (run, outcome) in enumerate(results, 1):
        where = f"Run {number} of {count} (seed {run.seed})"
        if isinstance(outcome, Died):
            return Result(f"{where} ended abnormally.", run, outcome)
        if outcome.failure:
            results.close()
            found = f"{where} failed with {counted(len(outcome.injected), 'fault')}."
            progress(f"{found} Shrinking; the error is:\n{outcome.traceback.rstrip()}")
            return _Shrinker(workers, run, outcome).result(found, minimize)
        if time.monotonic() > reported_at + PROGRESS_EVERY_S:
            reported_at = time.monotonic()
            progress(f"{number} of {count} runs passed.")
        for place, text in outcome.served_errors if len(errors) < MAX_ERRORS else ():
            errors.setdefault(place, f"{where}: {text}")
        faults += len(outcome.injected)
        skipped += outcome.is_skipped
    summary = f"{counted(count - skipped, 'run')} with {counted(faults, 'fault')} passed"
    summary += f", {skipped} skipped" if skipped else ""
    if not first.lengths_s and not faults:
        summary += "; the test has no chaos() block, so only the seed varied"
    elif not faults:
        summary += "; the chaos() block ended before any fault began"
    if errors:
        summary += f"; served code had {counted(len(errors), 'distinct error')} (see the warnings)"
    return Result(summary, served_errors=(*errors.values(),))


class _Shrinker:
    """Tries schedules with the seed of a failed run."""

    def __init__(self, workers: Workers[Run, Outcome], run: Run, outcome: Outcome) -> None:
        self._workers = workers
        self._run = run._replace(steps=in_order(outcome.injected))
        self._outcome = outcome
        self._tried: dict[Schedule, Schedule | None] = {}

    def result(self, found: str, minimize: Minimize) -> Result:
        """Confirm the failure and shrink it."""
        steps = self._first_failing([self._run.steps or ()])
        if steps is None:
            return Result(found, self._run, self._outcome, replays=False)
        if steps:
            steps = in_order(shrink(steps, self._first_failing, minimize, self._outcome.hosts))
        runs = counted(len(self._tried), "run")
        if not steps:
            found += " With this seed, the test fails without any fault."
        elif len(self._tried) >= MAX_SHRINK_RUNS:
            found += f" Shrinking stopped at {counted(len(steps), 'fault')}, after {runs}."
        else:
            found += f" Shrunk to {counted(len(steps), 'fault')} in {runs}."
        return Result(found, self._run._replace(steps=steps), self._outcome)

    def _first_failing(self, candidates: Iterable[Schedule]) -> Schedule | None:
        # Only results that are read count, so the number of workers makes no difference.
        ordered = [*dict.fromkeys(map(in_order, candidates))]
        new = [each for each in ordered if each not in self._tried]
        runs = (
            self._run._replace(steps=each) for each in new[: MAX_SHRINK_RUNS - len(self._tried)]
        )
        with contextlib.closing(self._workers.results(runs)) as results:
            for steps in ordered:
                if steps not in self._tried and (result := next(results, None)) is not None:
                    outcome = result[1]
                    self._tried[steps] = None
                    if isinstance(outcome, Outcome) and outcome.failure == self._outcome.failure:
                        self._tried[steps] = in_order(outcome.injected)
                if (failing := self._tried.get(steps)) is not None:
                    return failing
        return None
