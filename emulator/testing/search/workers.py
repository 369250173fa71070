"""Runs jobs in processes that are forked from a prepared state.

Each worker prepares once, and then forks a child for each job.  Workers share no files, so they can
run in parallel.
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
    """``prepare`` runs once in each worker, and returns the function that runs a job."""

    def __init__(self, count: int, folder: Path, prepare: Callable[[], Callable[[J], R]]) -> None:
        self._count = count
        self._folder = folder
        self._prepare = prepare
        self._pids: dict[Connection, int] = {}
        # The number of each worker's job; None if its result is no longer wanted.
        self._busy: dict[Connection, int | None] = {}
        # The real time after which a job is killed.
        self.limit_s = 600.0

    def results(self, jobs: Iterable[J]) -> Generator[tuple[J, R | Died]]:
        """Yield each job with its result, in order; later jobs may already have begun."""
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
                if (job := next(waiting, None)) is None:
                    is_exhausted = True
                    break
                idle = next((each for each in self._pids if each not in self._busy), None)
                worker = idle or self._start()
                with contextlib.suppress(OSError):  # reading reports it
                    worker.send((job, self.limit_s))
                self._busy[worker] = len(begun)
                begun.append(job)
            if is_exhausted and wanted == len(begun):
                return
            ready: list[Any] = wait([*self._busy])
            for worker in ready:
                try:
                    result = worker.recv()
                except (EOFError, OSError):
                    raise PodwireError("a worker process of the search was killed") from None
                if (number := self._busy.pop(worker)) is not None:
                    done[number] = result

    def _start(self) -> Connection:
        ours, theirs = Pipe()
        if not (pid := _fork()):
            for each in (ours, *self._pids):
                each.close()
            self._work(theirs)
        self._pids[ours] = pid
        with contextlib.suppress(OSError):
            os.setpgid(pid, pid)
        theirs.close()
        return ours

    def _work(self, parent: Connection) -> NoReturn:
        try:
            os.setpgid(0, 0)  # Ctrl-C reaches only the parent, which kills the group
            _silence()
            tempfile.tempdir = tempfile.mkdtemp(dir=self._folder)
            try:
                run = self._prepare()
            except Exception:
                failure = Died(f"the cluster did not start:\n{traceback.format_exc()}")
                while parent.recv():
                    parent.send(failure)
            gc.freeze()  # a collection would copy every page
            while True:
                job, limit_s = parent.recv()
                parent.send(_in_child(run, job, limit_s, parent))
        finally:
            with contextlib.suppress(OSError):
                os.killpg(os.getpid(), signal.SIGKILL)
            os._exit(1)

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


def _in_child(run: Callable[[J], R], job: J, limit_s: float, parent: Connection) -> R | Died:
    reader, writer = Pipe(duplex=False)
    if not (pid := _fork()):
        try:
            parent.close()
            try:
                writer.send(run(job))
            except Exception:
                writer.send(Died(traceback.format_exc()))
        finally:
            os._exit(0)
    writer.close()
    result: R | Died | None = None
    with reader, contextlib.suppress(EOFError):
        # The parent sends nothing during a job, so its connection is readable only when it is gone.
        if reader in wait([reader, parent], limit_s):
            result = reader.recv()
        else:
            result = Died(
                f"it did not end within {limit_s:.0f} s of real time; look for a loop or a "
                "blocking call that never awaits"
            )
    os.kill(pid, signal.SIGKILL)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return Died(f"its process ended with status {code}") if result is None else result
