"""Runs the scenario many times, on all CPUs."""

from __future__ import annotations

import dataclasses
import logging
import multiprocessing
import os
import signal
import sys
import tempfile
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.real_time import require_real_time
from podwire.emulator.compare.processes import run_with_processes
from podwire.emulator.compare.results import Run, Setting
from podwire.emulator.compare.scenario import Pace
from podwire.emulator.compare.variants import find
from podwire.emulator.compare.virtual import run_in_virtual_time

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.compare.scenario import Values

    Runner = Callable[["Job", Pace, Callable[[str], None]], Values]

VIRTUAL_TIME: Final = "virtual time"
PROCESSES: Final = "processes"
# More nodes than this on one host are not themselves any more.
MAX_PROCESSES: Final = 100
# A run that takes longer reports its progress.
LONG_S: Final = 10.0
# A single link matters as much in a larger cluster, but takes long to watch there.  What nodes send
# for a change is lost there in what they send anyway.
MAX_SMALL: Final = 50


class Job(NamedTuple):
    """One run."""

    network: str
    setting: Setting
    seed: int

    def __str__(self) -> str:
        return f"{self.network}, {self.setting}, seed {self.seed}"


class Failure(NamedTuple):
    """A run that did not end well."""

    job: Job
    reason: str


# What takes longer with processes is for virtual time.
PROCESSES_PACE: Final = Pace(
    change_s=20.0, death_s=12.0, break_s=10.0, idle_s=10.0, look_s=0.05, starve_s=30.0
)


def pace_of(nodes: int, repeats_s: float) -> Pace:
    """How long to wait in virtual time: longer than BGP's hold time of 240 s.

    ``repeats_s`` is that of the network.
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


def run_all(jobs: Sequence[Job]) -> Iterator[tuple[Job, Run | Failure]]:
    """Run all jobs, and return each with its result as it comes.

    Those with processes come last, one after the other, as they share the CPUs.
    """
    virtual = [job for job in jobs if job.setting.clock == VIRTUAL_TIME]
    if len(virtual) < len(jobs):
        require_real_time()
    if virtual:
        # The pool stops its processes when the caller exits, even on Ctrl-C.
        count = min(len(virtual), os.cpu_count() or 1)
        with (
            tempfile.TemporaryDirectory(prefix="podwire-compare-") as folder,
            multiprocessing.Pool(count, _prepare, (folder,), maxtasksperchild=1) as pool,
        ):
            yield from pool.imap_unordered(_run_virtual, virtual, chunksize=1)
    for job in jobs:
        if job.setting.clock == PROCESSES:
            yield job, _run(job, PROCESSES_PACE, _with_processes)


def _prepare(folder: str) -> None:
    """Leave Ctrl-C to the caller, and suppress warnings of nodes that die in the scenario.

    ``folder`` is for temporary files: the caller removes it, even if it kills this process.
    """
    tempfile.tempdir = folder
    logging.lastResort = None
    signal.signal(signal.SIGINT, signal.SIG_IGN)


def _run_virtual(job: Job) -> tuple[Job, Run | Failure]:
    def runner(job: Job, pace: Pace, report: Callable[[str], None]) -> Values:
        return run_in_virtual_time(
            find(job.network),
            pace,
            nodes=job.setting.nodes,
            loss=job.setting.loss_percent / 100,
            racks=job.setting.racks,
            seed=job.seed,
            report=report,
        )

    repeats_s = find(job.network).network.repeats_s(job.setting.nodes)
    pace = pace_of(job.setting.nodes, repeats_s)
    if job.setting.loss_percent:
        # What is sent again hides what a change costs.
        pace = dataclasses.replace(pace, watch_s=0.0)
    return job, _run(job, pace, runner)


def _with_processes(job: Job, pace: Pace, report: Callable[[str], None]) -> Values:
    return run_with_processes(
        find(job.network),
        pace,
        nodes=job.setting.nodes,
        loss_percent=job.setting.loss_percent,
        racks=job.setting.racks,
        seed=job.seed,
        report=report,
    )


def _run(job: Job, pace: Pace, runner: Runner) -> Run | Failure:
    began = time.monotonic()

    def report(what: str) -> None:
        if time.monotonic() - began > LONG_S:
            print(f"  {job}: {what}", file=sys.stderr, flush=True)

    try:
        values = runner(job, pace, report)
    except (PodwireError, AssertionError, TimeoutError) as error:
        return Failure(job, str(error) or type(error).__name__)
    return Run(job.network, job.setting, values, pace.limits)
