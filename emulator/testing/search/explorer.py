"""Runs a test with the faults that ``core/guide`` chooses, and shrinks the first failure.

The result of a search must depend only on its seed, although its runs are parallel and the guide
learns from them.  So the guide does not learn from whichever runs happen to be finished.  Run N
is chosen from exactly the first ``_results_needed(N)`` runs, and waits for these if necessary:
counted from 0, run 5 knows the first 4 results, and run 60 the first 49.  Results are also read in
the order of the runs, so the first failure is the same with any number of CPUs.
"""

from __future__ import annotations

import math
import time
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.testing.search.core.guide import Choice, Guide
from podwire.emulator.testing.search.mode import Mode, Pool
from podwire.emulator.testing.search.result import FAILS_WITHOUT_FAULTS, Result
from podwire.emulator.testing.search.runs import Outcome, Run
from podwire.emulator.testing.search.shrinking import conclude, with_teardown
from podwire.emulator.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.testing.search.tally import Tally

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


def virtual_limit_s(first_s: float) -> int:
    """Return the limit in virtual time of later runs, from the virtual time of the first."""
    return math.ceil(first_s * LIMIT_FACTOR + LIMIT_MARGIN_S)


VIRTUAL_TIME: Final = Mode(FIRST_LIMIT_S, virtual_limit_s, conclude)


def explore(
    workers: Pool,
    seed: int,
    count: int,
    limit_s: int | None,
    tally: Tally,
    progress: Callable[[str], None],
    mode: Mode = VIRTUAL_TIME,
) -> Result:
    """Run a test without faults, and then up to ``count`` times with faults that ``seed`` decides.

    ``limit_s`` is the user's limit for the time of a run, if there is one.  ``tally``
    receives the runs that pass, and ``progress`` the messages for the user.
    """
    result = _search(workers, seed, count, limit_s, tally, progress, mode)
    if not result.suspects_leftovers or not (paths := workers.restore_output()):
        return result
    named = ", ".join(paths[:MAX_NAMED_FILES]) + (", ..." if paths[MAX_NAMED_FILES:] else "")
    progress(f"Runs may depend on what earlier runs wrote to {named}. Starting again.")
    tally.clear()
    return _search(workers, seed, count, limit_s, tally, progress, mode)


def _search(
    workers: Pool,
    seed: int,
    count: int,
    limit_s: int | None,
    tally: Tally,
    progress: Callable[[str], None],
    mode: Mode,
) -> Result:
    began_at = time.monotonic()
    calm_run = Run(
        choice=Choice(seed, steps=()),
        limit_s=limit_s or mode.first_limit_s,
        setup_seed=seed,
        records=True,
        skips_teardown=True,
    )
    ((calm_run, calm),) = workers.results([calm_run], replacement=with_teardown)
    if isinstance(calm, Died):
        return Result("The first run, without faults, ended abnormally.", calm_run, calm)
    if calm.failure or calm.is_skipped:
        was_repeated = not calm_run.skips_teardown
        return Result(FAILS_WITHOUT_FAULTS, calm_run, calm, suspects_leftovers=was_repeated)
    workers.limit_s = real_limit_s(time.monotonic() - began_at)
    tally.add("Without faults", calm)

    template = calm_run._replace(
        limit_s=limit_s or mode.later_limit_s(calm.virtual_s),
        lengths_s=calm.lengths_s,
        setup_seed=seed if calm.shares_setup else None,
    )
    guide = Guide(seeded_rng(seed, "guide").random, calm.reached)
    passed: deque[tuple[Run, Outcome]] = deque()
    runs = _guided_runs(guide, template, count, passed)
    results = workers.results(runs, needs=_results_needed, replacement=with_teardown)
    reported_at = began_at
    for number, (run, outcome) in enumerate(results, 1):
        run_name = f"Run {number} of {count} (seed {run.choice.seed})"
        if isinstance(outcome, Died):
            return Result(f"{run_name} ended abnormally.", run, outcome)
        if outcome.failure:
            results.close()
            summary = f"{run_name} failed with {counted(len(outcome.injected), 'fault')}."
            progress(f"{summary} Shrinking; the error is:\n{outcome.traceback.rstrip()}")
            return mode.conclude(workers, calm_run, Result(summary, run, outcome))
        if time.monotonic() > reported_at + PROGRESS_EVERY_S:
            reported_at = time.monotonic()
            progress(f"{number} of {count} runs passed.")
        passed.append((run, outcome))
        tally.add(run_name, outcome)
    return Result(tally.summary(), served_errors=tuple(tally.errors.values()))


def real_limit_s(first_s: float) -> float:
    """Return the limit in real time of later runs, from the real time of the first."""
    return first_s * REAL_FACTOR + REAL_MARGIN_S


def _results_needed(number: int) -> int:
    """Return from how many earlier runs the guide has learned when it chooses a run, from 0.

    Early runs profit most from the latest results.  Later, more of them run in parallel.
    """
    return max(0, number - 1 - number // LAG_DIVISOR)


def _guided_runs(
    guide: Guide, template: Run, count: int, passed: deque[tuple[Run, Outcome]]
) -> Iterator[Run]:
    """Yield the runs of a search; the caller appends their outcomes to ``passed``."""
    search_seed = template.choice.seed
    learned = 0
    for number in range(count):
        while learned < _results_needed(number):
            run, outcome = passed.popleft()
            guide.learn(run.choice, outcome.injected, outcome.reached)
            learned += 1
        if number == 0:
            seed = search_seed
        else:
            seed = seeded_rng(search_seed, "explore", str(number)).getrandbits(31)
        yield template._replace(choice=guide.choose(number, seed))
