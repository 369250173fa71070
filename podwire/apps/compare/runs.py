"""Runs the scenario many times, on all CPUs."""

from __future__ import annotations

import contextlib
import dataclasses
import importlib
import logging
import math
import os
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire import features
from podwire.apps.compare.processes import run_with_processes
from podwire.apps.compare.results import Run, Setting
from podwire.apps.compare.scenario import Pace
from podwire.apps.compare.sweeps import label
from podwire.apps.compare.variants import find
from podwire.apps.compare.virtual import run_in_virtual_time
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.real_time import require_real_time
from podwire.testing.search.workers import Died, Workers, worker_count

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from podwire.apps.compare.sweeps import Combination


VIRTUAL_TIME: Final = "virtual time"
PROCESSES: Final = "processes"
# The most nodes in a run of the scenario with processes, or on racks.
MAX_PROCESSES: Final = 100
# A run that takes longer reports its progress.
LONG_S: Final = 10.0
# Above this many nodes, virtual time skips two measurements.  A link failure matters as much there,
# but takes long to watch; and the traffic of a change is lost in the idle traffic.
MAX_SMALL: Final = 50


class Job(NamedTuple):
    """One run."""

    network: str
    setting: Setting
    seed: int
    fields: Combination = ()

    def __str__(self) -> str:
        return f"{label(self.network, self.fields)}, {self.setting}, seed {self.seed}"


class Failure(NamedTuple):
    """A run that did not end well."""

    job: str
    reason: str


# Short waits, because real time passes.  Slower reactions are measured only in virtual time.
PROCESSES_PACE: Final = Pace(
    change_s=20.0, death_s=12.0, break_s=10.0, idle_s=10.0, look_s=0.05, starve_s=30.0
)


def pace_of(nodes: int, repeats_s: float) -> Pace:
    """Return the waits for virtual time; a dead node gets longer than BGP's hold time of 240 s.

    ``repeats_s`` is the longest interval between the network's periodic messages.
    """
    small = nodes <= MAX_SMALL
    return Pace(
        change_s=60.0,
        death_s=300.0,
        break_s=90.0 if small else 0.0,
        idle_s=2 * repeats_s if small else repeats_s,
        look_s=0.01 if small else 0.05,
        settle_s=15.0 if small else 5.0,
        watch_s=30.0 if small else 0.0,
    )


def run_all(jobs: Sequence[Job]) -> Generator[tuple[int, Run | Failure]]:
    """Run the scenario for all jobs, and yield each one's position and result as it finishes."""
    return run_each(jobs, _attempt, lambda job: job.setting.clock == VIRTUAL_TIME)


def run_each[J, R](
    jobs: Sequence[J], run: Callable[[J], R], is_virtual: Callable[[J], bool]
) -> Generator[tuple[int, R | Failure]]:
    """Yield each job's position and result; a job whose process dies is a Failure.

    Jobs in virtual time run in parallel.  Those with processes come last, one after the other, as
    they share the CPUs.
    """
    virtual = [position for position, job in enumerate(jobs) if is_virtual(job)]
    if len(virtual) < len(jobs):
        require_real_time()
    if virtual:
        # Every run inherits these modules, which take a second to import.
        importlib.import_module("podwire.testing.backends.virtual")
        features.load("controllers", "diagnosis", "yaml")
        with _workers(lambda position: run(jobs[position])) as workers:
            for index, result in workers.as_completed(virtual):
                position = virtual[index]
                if isinstance(result, Died):
                    yield position, Failure(str(jobs[position]), result.reason.rstrip())
                else:
                    yield position, result
    for position, job in enumerate(jobs):
        if not is_virtual(job):
            yield position, run(job)


@contextlib.contextmanager
def _workers[R](run: Callable[[int], R]) -> Iterator[Workers[int, R]]:
    """Provide workers that call ``run`` in a new process each time; remove all they leave."""

    def work(fork: Callable[[], int]) -> R:
        logging.lastResort = logging.NullHandler()  # nodes that die in the scenario would warn
        try:
            # What a user's network prints must not mix with the results.
            with contextlib.redirect_stdout(sys.stderr):
                return run(fork())
        finally:
            sys.stderr.flush()

    sys.stdout.flush()
    with (
        tempfile.TemporaryDirectory(prefix="podwire-compare-", ignore_cleanup_errors=True) as path,
        contextlib.closing(Workers(worker_count(), Path(path), work, shows_output=True)) as workers,
    ):
        workers.limit_s = math.inf
        yield workers


def _attempt(job: Job) -> Run | Failure:
    return attempt(job, lambda report: _run(job, report))


def _run(job: Job, report: Callable[[str], None]) -> Run:
    variant, setting = find(job.network, job.fields), job.setting
    if setting.clock == PROCESSES:
        pace = PROCESSES_PACE
        values = run_with_processes(
            variant,
            pace,
            nodes=setting.nodes,
            loss_percent=setting.loss_percent,
            racks=setting.racks,
            seed=job.seed,
            report=report,
        )
    else:
        pace = pace_of(setting.nodes, variant.network.repeats_s(setting.nodes))
        if setting.loss_percent:
            # Retransmissions hide the cost of a change.
            pace = dataclasses.replace(pace, watch_s=0.0)
        values = run_in_virtual_time(
            variant,
            pace,
            nodes=setting.nodes,
            loss=setting.loss_percent / 100,
            racks=setting.racks,
            seed=job.seed,
            report=report,
        )
    return Run(label(job.network, job.fields), setting, values, pace.limits)


def attempt[R](job: object, run: Callable[[Callable[[str], None]], R]) -> R | Failure:
    """Call ``run`` with a function that reports its steps; an expected error becomes a Failure."""
    # In a run in virtual time, the clocks of ``time`` are virtual too.
    began = os.times().elapsed

    def report(what: str) -> None:
        if os.times().elapsed - began > LONG_S:
            print(f"  {job}: {what}", file=sys.stderr, flush=True)

    try:
        return run(report)
    except (PodwireError, AssertionError, TimeoutError) as error:
        return Failure(str(job), str(error) or type(error).__name__)
