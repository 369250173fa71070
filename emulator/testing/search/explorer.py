"""Runs a test with the faults that ``core/guide`` chooses, and shrinks the first failure."""

from __future__ import annotations

import contextlib
import math
import time
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.testing.search.core.guide import Choice, Guide
from podwire.emulator.testing.search.core.shrinker import shrink
from podwire.emulator.testing.search.core.steps import in_order
from podwire.emulator.testing.search.runs import Outcome, Run
from podwire.emulator.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from podwire.emulator.testing.search.core.shrinker import Schedule
    from podwire.emulator.testing.search.tally import Tally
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
# After each so many runs, one more may run in parallel.
LAG_DIVISOR: Final = 6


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
    tally: Tally,
    progress: Callable[[str], None],
) -> Result:
    """Search in ``count`` runs, which ``seed`` determines."""
    began_at = time.monotonic()
    calm = Run(Choice(seed, steps=()), limit_s or FIRST_LIMIT_S, setup_seed=seed)
    calm = calm._replace(records=True, skips_teardown=True)
    ((calm, first),) = workers.results([calm], replacement=_with_teardown)
    if isinstance(first, Died):
        return Result("The first run, without faults, ended abnormally.", calm, first)
    if first.failure or first.is_skipped:
        return Result("The test fails without any fault.", calm, first)
    workers.limit_s = REAL_MARGIN_S + REAL_FACTOR * (time.monotonic() - began_at)
    limit_s = limit_s or math.ceil(first.virtual_s * LIMIT_FACTOR + LIMIT_MARGIN_S)
    guide = Guide(seeded_rng(seed, "guide").random, first.reached)
    setup_seed = seed if first.shares_setup else None
    template = calm._replace(limit_s=limit_s, lengths_s=first.lengths_s, setup_seed=setup_seed)
    passed: deque[tuple[Run, Outcome]] = deque()
    tally.add("Without faults", first)
    reported_at = began_at
    results = workers.results(
        _runs(guide, template, count, passed), _results_needed, _with_teardown
    )
    for number, (run, outcome) in enumerate(results, 1):
        where = f"Run {number} of {count} (seed {run.choice.seed})"
        if isinstance(outcome, Died):
            return Result(f"{where} ended abnormally.", run, outcome)
        if outcome.failure:
            results.close()
            found = f"{where} failed with {counted(len(outcome.injected), 'fault')}."
            progress(f"{found} Shrinking; the error is:\n{outcome.traceback.rstrip()}")
            return _Shrinker(workers, run, outcome).result(found)
        if time.monotonic() > reported_at + PROGRESS_EVERY_S:
            reported_at = time.monotonic()
            progress(f"{number} of {count} runs passed.")
        passed.append((run, outcome))
        tally.add(where, outcome)
    return Result(tally.summary(), served_errors=(*tally.errors.values(),))


def _with_teardown(run: Run, outcome: Outcome | Died) -> Run | None:
    needs_it = isinstance(outcome, Outcome) and outcome.needs_teardown
    return run._replace(skips_teardown=False) if needs_it else None


def _results_needed(number: int) -> int:
    """Return from how many runs a run learns; it is the same for any number of CPUs.

    Early runs profit most from the latest results.  Later, more of them run in parallel.
    """
    return max(0, number - 1 - number // LAG_DIVISOR)


def _runs(
    guide: Guide, template: Run, count: int, passed: deque[tuple[Run, Outcome]]
) -> Iterator[Run]:
    """Yield the runs of a search; the caller appends their outcomes to ``passed``."""
    first = template.choice.seed
    for number in range(count):
        for _ in range(_results_needed(number) - _results_needed(number - 1)):
            run, outcome = passed.popleft()
            guide.learn(run.choice, outcome.injected, outcome.reached)
        seed = seeded_rng(first, "explore", str(number)).getrandbits(31) if number else first
        yield template._replace(choice=guide.choose(number, seed))


class _Shrinker:
    """Tries schedules with the seed of a failed run."""

    def __init__(self, workers: Workers[Run, Outcome], run: Run, outcome: Outcome) -> None:
        self._workers = workers
        self._run = run.having(steps=in_order(outcome.injected), guidance=None)
        self._run = self._run._replace(records=False, skips_teardown=False)
        self._outcome = outcome
        self._tried: dict[Schedule, Schedule | None] = {}
        self._runs = 0

    def result(self, found: str) -> Result:
        """Confirm the failure and shrink it."""
        steps = self._first_failing([self._run.choice.steps or ()])
        if steps is None:
            return Result(found, self._run, self._outcome, replays=False)
        # Without the random delays, the faults have the same effect in ``schedule()``.
        needs_jitter = not self._drop_jitter(steps)
        if steps:
            steps = in_order(shrink(steps, self._first_failing, self._outcome.hosts))
        is_exhausted = self._runs >= MAX_SHRINK_RUNS
        needs_jitter = needs_jitter and not self._drop_jitter(steps)
        runs = counted(self._runs, "run")
        if not steps:
            found += " With this seed, the test fails without any fault."
        elif is_exhausted:
            found += f" Shrinking stopped at {counted(len(steps), 'fault')}, after {runs}."
        else:
            found += f" Shrunk to {counted(len(steps), 'fault')} in {runs}."
        if needs_jitter:
            found += " The failure also depends on the timing that the seed chose."
        return Result(found, self._run.having(steps=steps), self._outcome)

    def _drop_jitter(self, steps: Schedule) -> bool:
        """Continue without the random delays if the failure does not need them."""
        self._runs += 1
        ((_, outcome),) = self._workers.results([self._run.having(steps=steps, jitter_us=None)])
        if not isinstance(outcome, Outcome) or outcome.failure != self._outcome.failure:
            return False
        self._run = self._run.having(jitter_us=None)
        self._tried = {steps: steps}
        return True

    def _first_failing(self, candidates: Iterable[Schedule]) -> Schedule | None:
        # Only results that are read count, so the number of workers makes no difference.
        ordered = [*dict.fromkeys(map(in_order, candidates))]
        new = [each for each in ordered if each not in self._tried]
        runs = (
            self._run.having(steps=each) for each in new[: max(0, MAX_SHRINK_RUNS - self._runs)]
        )
        with contextlib.closing(self._workers.results(runs)) as results:
            for steps in ordered:
                if steps not in self._tried and (result := next(results, None)) is not None:
                    outcome = result[1]
                    self._runs += 1
                    self._tried[steps] = None
                    if isinstance(outcome, Outcome) and outcome.failure == self._outcome.failure:
                        self._tried[steps] = in_order(outcome.injected)
                if (failing := self._tried.get(steps)) is not None:
                    return failing
        return None
