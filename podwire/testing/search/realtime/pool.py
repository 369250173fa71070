"""Executes the runs of a search in real time, as many at a time as the host can take.

A run that fails while it is starved of CPU time may have failed only for that reason.  ``results``
therefore repeats it with fewer other runs, and reports the failure only if it recurs.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import os
import socket
from multiprocessing.connection import Connection, wait
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.testing.search.core.concurrency import (
    WINDOW_S,
    Usage,
    fewer_others,
    may_start,
    run_limit,
)
from podwire.testing.search.realtime.host_load import IdleCpus
from podwire.testing.search.realtime.reaper import Finished, start_reaper
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.workers import LOOKAHEAD, Died

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable

    from podwire.testing.search.core.concurrency import Resources
    from podwire.testing.search.realtime.reaper import Sandbox

# The failure of a starved run is discarded after so many repetitions have passed.
STARVED_REPEATS: Final = 3


@dataclasses.dataclass(eq=False)
class _Job:
    """A run whose outcome a caller wants; it may take several attempts."""

    run: Run
    # Whether a failure counts only if the run was not starved.
    is_strict: bool = True
    # After a starved failure: how many other runs may accompany the repetitions, and their passes.
    max_others: int | None = None
    passes: int = 0
    is_running: bool = False
    outcome: Outcome | Died | None = None
    # Its latest failure with faults, unless that was discarded.
    failed: Outcome | None = None


@dataclasses.dataclass
class _Attempt:
    """A reaper that has not exited yet."""

    pid: int
    # None once it is cancelled.
    job: _Job | None
    # True until the run has set its fixtures up, including its cluster.
    is_starting: bool = True
    # The highest number of runs that have accompanied it.
    others: int = 0


class RealPool:
    """The ``Pool`` of a search in real time."""

    def __init__(
        self,
        execute: Callable[[Run, Sandbox], None],
        resources: Resources,
        concurrency: int | None = None,
    ) -> None:
        """``execute`` runs in a fork.  ``concurrency`` replaces the measured number of runs."""
        self._execute = execute
        self._resources = resources
        self._concurrency = concurrency
        self._idle = IdleCpus()
        self._attempts: dict[Connection, _Attempt] = {}
        # Of all runs that were not cancelled.
        self._usage = Usage()
        # Unused: in real time, the ``limit_s`` of each run already bounds its real time.
        self.limit_s = math.inf
        # For the summary: the most concurrent runs, and the runs whose failure was discarded.
        self.peak = 0
        self.discarded: list[Run] = []
        # Receives the first failure that waits for its repetition or for earlier runs, and None
        # when all such failures have been discarded.
        self.on_waiting_failure: Callable[[tuple[Run, Outcome] | None], None] | None = None
        self._waiting_failure: _Job | None = None
        # Called with each outcome before it is yielded.
        self.on_result: Callable[[Outcome], None] = lambda _: None

    def results(
        self,
        jobs: Iterable[Run],
        needs: Callable[[int], int] = lambda _: 0,
        replacement: Callable[[Run, Outcome | Died], Run | None] = lambda _run, _outcome: None,
    ) -> Generator[tuple[Run, Outcome | Died]]:
        """Yield each run with its outcome, in order, as ``Workers.results`` does.

        Closing the generator cancels the runs that have begun.  No run skips its teardown, so none
        needs a ``replacement``.
        """
        del replacement
        return self._in_order(map(_Job, jobs), needs)

    def unconfirmed_results(self, runs: Iterable[Run]) -> Generator[tuple[Run, Outcome | Died]]:
        """Like ``results``, but run each once; ``Outcome.is_starved`` marks doubtful failures."""
        return self._in_order((_Job(run, is_strict=False) for run in runs), lambda _: 0)

    def confirmed(self, run: Run, starved: Outcome) -> Outcome | Died:
        """Repeat a run with fewer others than its starved failure had, as ``results`` would."""
        job = _Job(run, max_others=fewer_others(starved.others))
        ((_, outcome),) = self._in_order([job], lambda _: 0)
        return outcome

    def clear_summary(self) -> None:
        """Let ``peak`` and ``discarded`` describe only the runs that follow."""
        self.peak, self.discarded = 0, []

    def restore_output(self) -> list[str]:
        """Return no paths: each run has its own files."""
        return []

    def close(self) -> None:
        """Cancel all runs, and wait until nothing is left of them."""
        for connection in self._attempts:
            self._cancel(connection)
        while self._attempts:
            self._receive()

    def _in_order(
        self, jobs: Iterable[_Job], needs: Callable[[int], int]
    ) -> Generator[tuple[Run, Outcome | Died]]:
        remaining, has_more = iter(jobs), True
        # The jobs that have been taken and not yielded.
        pending: list[_Job] = []
        yielded = 0
        try:
            while has_more or pending:
                waiting = [job for job in pending if job.outcome is None and not job.is_running]
                may_take = has_more and len(pending) < LOOKAHEAD * self._limit()
                if pending and (outcome := pending[0].outcome) is not None:
                    if isinstance(outcome, Outcome):
                        self.on_result(outcome)
                    yield pending.pop(0).run, outcome
                    yielded += 1
                    continue
                self._report_waiting_failure(pending)
                if waiting and self._may_start(waiting[0].max_others):
                    self._start(waiting[0])
                elif (
                    may_take
                    and not waiting
                    and yielded >= needs(yielded + len(pending))
                    and self._may_start(None)
                ):
                    if (job := next(remaining, None)) is None:
                        has_more = False
                    else:
                        pending.append(job)
                else:
                    if waiting:
                        self._make_room(waiting[0], pending)
                    self._receive()
        finally:
            for connection, attempt in self._attempts.items():
                if attempt.job in pending:
                    self._cancel(connection)

    def _report_waiting_failure(self, pending: list[_Job]) -> None:
        job = next((each for each in pending if each.failed), None)
        if self.on_waiting_failure is not None and job is not self._waiting_failure:
            self._waiting_failure = job
            self.on_waiting_failure((job.run, job.failed) if job and job.failed else None)

    def _make_room(self, job: _Job, pending: list[_Job]) -> None:
        """Cancel the later runs that keep a starved one from being repeated; they run again."""
        if job.max_others is None:
            return
        later = [each for each in pending[pending.index(job) :] if each.is_running]
        for connection, attempt in self._attempts.items():
            if attempt.job is not None and attempt.job in later[job.max_others :]:
                attempt.job.is_running = False
                self._cancel(connection)

    def _limit(self) -> int:
        return self._concurrency or run_limit(self._usage, self._resources)

    def _may_start(self, max_others: int | None) -> bool:
        """Return whether a run may begin that allows ``max_others`` concurrent runs."""
        attempts = self._attempts.values()
        allowed = [max_others, *(each.job.max_others for each in attempts if each.job)]
        return may_start(
            running=len(attempts),
            starting=sum(each.is_starting for each in attempts),
            limit=min([self._limit(), *(others + 1 for others in allowed if others is not None)]),
            cpus=self._resources.cpus,
            spare_cpus=math.inf if self._concurrency else self._idle.latest() - self._usage.cpus,
        )

    def _start(self, job: _Job) -> None:
        pid, connection = start_reaper(job.run, self._execute, self._attempts)
        self._attempts[connection] = _Attempt(pid, job)
        job.is_running = True
        self.peak = max(self.peak, len(self._attempts))
        for attempt in self._attempts.values():
            attempt.others = max(attempt.others, len(self._attempts) - 1)

    def _receive(self) -> None:
        """Handle the messages of the reapers, or wait briefly for the load to change."""
        ready: list[Any] = wait([*self._attempts], WINDOW_S / 2)
        self._idle.latest()
        for connection in ready:
            attempt = self._attempts[connection]
            try:
                message = connection.recv()
            except EOFError, OSError:
                message = None
            if message is not None and not isinstance(message, Finished):
                attempt.is_starting = False
                continue
            del self._attempts[connection]
            connection.close()
            with contextlib.suppress(ChildProcessError):
                os.waitpid(attempt.pid, 0)
            if attempt.job is None:
                continue
            if message is None:
                raise PodwireError("a worker process of the search was killed")
            self._finish(attempt.job, message, attempt.others)

    def _finish(self, job: _Job, finished: Finished, others: int) -> None:
        """Give a job its outcome, unless it must run again."""
        outcome, usage = finished
        self._usage = self._usage.plus(usage)
        job.is_running = False
        is_repetition = job.max_others is not None
        if isinstance(outcome, Outcome):
            outcome = outcome._replace(is_starved=usage.is_starved, others=others)
            if outcome.failure and outcome.injected:
                job.failed = outcome
        if isinstance(outcome, Outcome) and not outcome.failure:
            job.passes += 1
            if is_repetition and job.passes < STARVED_REPEATS:
                return
            if is_repetition:
                self.discarded.append(job.run)
                job.failed = None
        elif job.is_strict and usage.is_starved and (others or not is_repetition):
            job.max_others = fewer_others(others)
            return
        job.outcome = outcome

    def _cancel(self, connection: Connection) -> None:
        """Let a reaper see EOF; it can still report that it has finished."""
        self._attempts[connection].job = None
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(connection.fileno())) as end:
            end.shutdown(socket.SHUT_WR)
