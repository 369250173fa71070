"""Runs jobs in processes that are forked from a prepared state.

Each worker prepares once, and then forks a child for each job.  A child may take over this role,
so that later jobs skip what it has done.  Workers share no files, so they can run in parallel.
"""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import sys
import tempfile
import traceback
import warnings
from multiprocessing.connection import Connection, Pipe, wait
from typing import TYPE_CHECKING, Any, Final, Generic, NamedTuple, NoReturn, TypeVar

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable
    from pathlib import Path

J = TypeVar("J")
R = TypeVar("R")

# How many results may wait for an earlier, slower job, for each worker.
LOOKAHEAD: Final = 8


class Died(NamedTuple):
    """The result of a job whose process ended without one."""

    reason: str


class Workers(Generic[J, R]):
    """``work`` prepares, calls its argument to fork and get a job, and returns the job's result."""

    def __init__(self, count: int, folder: Path, work: Callable[[Callable[[], J]], R]) -> None:
        self._count = count
        self._folder = folder
        self._work = work
        self._pids: dict[Connection, int] = {}
        # The number of each worker's job; None if its result is no longer wanted.
        self._busy: dict[Connection, int | None] = {}
        # The real time after which a job is killed.
        self.limit_s = 600.0

    def results(
        self,
        jobs: Iterable[J],
        needs: Callable[[int], int] = lambda _: 0,
        replacement: Callable[[J, R | Died], J | None] = lambda _job, _result: None,
    ) -> Generator[tuple[J, R | Died]]:
        """Yield each job with its result, in order; later jobs may already have begun.

        The job with the number ``n`` is requested when ``needs(n)`` results have been yielded.
        ``replacement`` can reject a result, by returning the job to run instead.
        """
        self._busy = dict.fromkeys(self._busy)
        waiting, wanted = iter(jobs), 0
        begun: list[J] = []
        done: dict[int, R | Died] = {}
        is_exhausted = False
        while True:
            while wanted in done:
                yield begun[wanted], done.pop(wanted)
                wanted += 1
            while len(self._busy) < self._count and len(done) < LOOKAHEAD * self._count:
                if wanted < needs(len(begun)):
                    break
                if (job := next(waiting, None)) is None:
                    is_exhausted = True
                    break
                idle = next((each for each in self._pids if each not in self._busy), None)
                self._send(idle or self._start(), len(begun), job)
                begun.append(job)
            if is_exhausted and wanted == len(begun):
                return
            ready: list[Any] = wait([*self._busy])
            for worker in ready:
                try:
                    result = worker.recv()
                except (EOFError, OSError):
                    raise PodwireError("a worker process of the search was killed") from None
                if (number := self._busy.pop(worker)) is None:
                    continue
                if (job := replacement(begun[number], result)) is None:
                    done[number] = result
                else:
                    begun[number] = job
                    self._send(worker, number, job)

    def _send(self, worker: Connection, number: int, job: J) -> None:
        with contextlib.suppress(OSError):  # reading reports it
            worker.send((job, self.limit_s))
        self._busy[worker] = number

    def _start(self) -> Connection:
        ours, theirs = Pipe()
        if not (pid := _fork()):
            for each in (ours, *self._pids):
                each.close()
            _Worker[J, R](theirs).run(self._folder, self._work)
        self._pids[ours] = pid
        with contextlib.suppress(OSError):
            os.setpgid(pid, pid)
        theirs.close()
        return ours

    def close(self) -> None:
        """Kill the workers and their runs."""
        for worker, pid in self._pids.items():
            with contextlib.suppress(OSError):
                os.killpg(pid, signal.SIGKILL)
            with contextlib.suppress(OSError):
                os.waitpid(pid, 0)
            worker.close()
        self._pids.clear()


def _fork() -> int:
    with warnings.catch_warnings():
        # About threads, such as those of pytest-xdist; the child does not use them.
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()


def _silence() -> None:
    """Discard the output of runs; pytest shows that of the one that it reports."""
    null = os.open(os.devnull, os.O_RDWR)
    numbers = {0, 1, 2}
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError, AttributeError):
            numbers.add(stream.fileno())
    for number in numbers:
        os.dup2(null, number)


class _Worker(Generic[J, R]):
    """The state of a worker, and of the processes that are forked from it."""

    def __init__(self, parent: Connection) -> None:
        self._parent, self._group = parent, os.getpid()
        self._job: J
        self._limit_s = 0.0
        # In the process of a job, the pipe for its result.
        self._result: Connection | None = None

    def run(self, folder: Path, work: Callable[[Callable[[], J]], R]) -> NoReturn:
        try:
            os.setpgid(0, 0)  # Ctrl-C reaches only the parent, which kills the group
            _silence()
            tempfile.tempdir = tempfile.mkdtemp(dir=folder)
            result: R | Died
            try:
                result = work(self._fork_for_each_job)
            except Exception:
                reason = "" if self._result else "the cluster did not start:\n"
                result = Died(reason + traceback.format_exc())
            while self._result is None and self._parent.recv():
                self._parent.send(result)
            assert self._result is not None
            self._result.send(result)
        finally:
            if self._result is None:
                self._end_group()
            os._exit(0)

    def _fork_for_each_job(self) -> J:
        """Return only in the forks.  If a fork calls this again, it replaces the worker."""
        try:
            if self._result is None:
                self._job, self._limit_s = self._parent.recv()
            else:
                self._result.send(None)
            gc.freeze()  # a collection would copy every page
            while True:
                reader, self._result = Pipe(duplex=False)
                if not (pid := _fork()):
                    return self._job
                self._result.close()
                self._parent.send(self._result_of(pid, reader))
                self._job, self._limit_s = self._parent.recv()
        except BaseException:  # the test's code must not see it
            self._end_group()

    def _result_of(self, pid: int, reader: Connection) -> R | Died:
        result: R | Died | None = None
        with reader, contextlib.suppress(EOFError):
            # The parent sends nothing during a job, so it is readable only when it is gone.
            if reader not in wait([reader, self._parent], self._limit_s):
                result = Died(
                    f"it did not end within {self._limit_s:.0f} s of real time; look for a loop "
                    "or a blocking call that never awaits"
                )
            elif (result := reader.recv()) is None:
                os.waitpid(pid, 0)
                self._end_group()
        os.kill(pid, signal.SIGKILL)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        return Died(f"its process ended with status {code}") if result is None else result

    def _end_group(self) -> NoReturn:
        with contextlib.suppress(OSError):
            os.killpg(self._group, signal.SIGKILL)
        os._exit(1)
