"""Runs jobs in processes that are forked from a prepared state.

Starting a cluster takes much longer than forking it.  So each *worker* prepares once, and then
forks a child for each job, which it kills when the job has sent its result::

    pytest --- worker (prepares) --- job 0
        |                        `-- job 2
        `----- worker (prepares) --- job 1

The function ``work`` does both parts.  It prepares, and then calls the function that it was given,
which returns only in the children, each time with a job.  If a child calls that function again, it
takes over as the worker, so that later jobs also skip what the child has done until then.  A search
uses this to share the part of a test before its first ``chaos()`` block.

Each worker has a separate temporary directory, so workers can run in parallel.  Jobs that keep
state in other files take turns; see ``shared_files``.

``podwire compare`` uses the same workers.  How much memory a job needs is not known in advance, so
when the host runs short, the pool shrinks: it kills its newest job, and repeats that job later.
"""

from __future__ import annotations

import contextlib
import gc
import math
import os
import signal
import sys
import tempfile
import traceback
import warnings
from collections import deque
from multiprocessing.connection import Connection, Pipe, wait
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.host_resources import free_memory_bytes, usable_cpus
from podwire.testing.search.shared_files import SharedFiles

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
    from pathlib import Path


# How many results may wait for an earlier, slower job, for each worker.
LOOKAHEAD: Final = 8
MEMORY_CHECK_S: Final = 0.5
# The memory that must be free for each running job: more than it allocates between two checks.
RESERVE_BYTES: Final = 64 << 20


class Died(NamedTuple):
    """The result of a job whose process ended without one."""

    reason: str


_WORKER_KILLED: Final = Died("its worker process was killed")


def worker_count(sharing: int = 1) -> int:
    """Return how many workers one of ``sharing`` processes needs to use its part of the CPUs."""
    return max(1, math.ceil(usable_cpus()) // sharing)


class Workers[J, R]:
    """A pool of up to ``count`` workers, which are started when they are needed.

    ``J`` is the type of a job, and ``R`` that of its result.
    """

    def __init__(
        self,
        count: int,
        folder: Path,
        work: Callable[[Callable[[], J]], R],
        files: SharedFiles | None = None,
        *,
        shows_output: bool = False,
    ) -> None:
        """``work`` prepares, calls its argument to get a job in a fork, and returns its result.

        The temporary directories of the workers are created in ``folder``.
        """
        self._count = count
        self._folder = folder
        self._work = work
        self._files = files or SharedFiles(folder)
        self._shows_output = shows_output
        self._memory_checked_at = unfrozen_s()
        self._takes_turns = False
        self._sent_jobs = 0
        # Each worker is known by the pipe to it.
        self._pids: dict[Connection, int] = {}
        # The number of each worker's job; None if its result is no longer wanted.
        self._busy: dict[Connection, int | None] = {}
        # The real time after which a job is killed.
        self.limit_s = 600.0
        # Called with the paths of the files in which jobs keep state, when there first are any.
        self.on_state: Callable[[list[str]], None] = lambda _: None
        # Called with each result as soon as it arrives.
        self.on_result: Callable[[R], None] = lambda _: None

    def prepare(self, count: int) -> None:
        """Start up to so many workers now, so that they prepare concurrently."""
        while len(self._pids) < min(count, self._count):
            self._start()

    def take_turns(self) -> None:
        """From now on, run one job at a time."""
        self._count = 1

    def results(
        self,
        jobs: Iterable[J],
        needs: Callable[[int], int] = lambda _: 0,
        replacement: Callable[[J, R | Died], J | None] = lambda _job, _result: None,
    ) -> Generator[tuple[J, R | Died]]:
        """Yield each job with its result, in order; later jobs may already have begun.

        The job with the number ``n`` is taken from ``jobs`` only when ``needs(n)`` results have
        been yielded.  ``replacement`` can reject a result, by returning the job to run instead.
        """
        # Jobs that are still running belong to an earlier call, whose caller has stopped reading.
        self._busy = dict.fromkeys(self._busy, None)
        remaining = iter(jobs)
        has_more_jobs = True
        # The jobs that have not been yielded yet, by their numbers.
        begun: dict[int, J] = {}
        # The results that wait for their turn, by the numbers of their jobs.
        finished: dict[int, R | Died] = {}
        # The numbers of the jobs that must run again.
        repeated: list[int] = []
        taken = yielded = 0
        while True:
            while yielded in finished:
                yield begun.pop(yielded), finished.pop(yielded)
                yielded += 1

            while repeated and len(self._busy) < self._count:
                number = repeated.pop(0)
                self._send(self._idle_worker(), number, begun[number])
            while self._has_capacity(len(finished)) and yielded >= needs(taken):
                job = next(remaining, None)
                if job is None:
                    has_more_jobs = False
                    break
                self._send(self._idle_worker(), taken, job)
                begun[taken] = job
                taken += 1
            if not has_more_jobs and yielded == taken:
                return

            received = list(self._receive())
            if any(result is _WORKER_KILLED for _, result in received):
                raise PodwireError("a worker process of the search was killed")
            repeated += self._shrink_if_memory_is_short()
            if received and self._have_jobs_interfered():
                unfinished = [number for number in self._busy.values() if number is not None]
                repeated = sorted([*repeated, *unfinished, *(number for number, _ in received)])
                self._kill()  # a worker that shares its setup may have read those files too
                continue
            for number, result in received:
                if not isinstance(result, Died):
                    self.on_result(result)
                job = replacement(begun[number], result)
                if job is None:
                    finished[number] = result
                else:
                    begun[number] = job
                    repeated.append(number)

    def as_completed(self, jobs: Sequence[J]) -> Iterator[tuple[int, R | Died]]:
        """Yield the position and result of each independent job as soon as it ends."""
        waiting = deque(range(len(jobs)))
        while waiting or self._busy:
            while waiting and len(self._busy) < self._count:
                number = waiting.popleft()
                self._send(self._idle_worker(), number, jobs[number])
            yield from self._receive()
            waiting.extendleft(self._shrink_if_memory_is_short())

    def _shrink_if_memory_is_short(self) -> list[int]:
        """Kill the newest jobs until the rest have enough memory; return those to repeat."""
        if unfrozen_s() - self._memory_checked_at < MEMORY_CHECK_S:
            return []
        self._memory_checked_at = unfrozen_s()
        free = free_memory_bytes()
        killed = []
        while free is not None and len(self._busy) > max(1, free // RESERVE_BYTES):
            worker, number = self._busy.popitem()
            self._kill_worker(worker)
            self._count = len(self._busy)
            if number is not None:
                killed.append(number)
        return killed

    def _have_jobs_interfered(self) -> bool:
        """Return whether a job that has just ended, or still runs, may have read another's files.

        From the first job that keeps state in files, jobs take turns.
        """
        if self._takes_turns:
            return self._files.has_read_output()
        if not self._files.has_state():
            return False
        self.on_state(self._files.state_paths())
        self._takes_turns, self._count = True, 1
        return self._sent_jobs > 1 or self._files.has_read_output()

    def _has_capacity(self, waiting_results: int) -> bool:
        """Return whether a worker is free, and its result would not wait behind too many."""
        return len(self._busy) < self._count and waiting_results < LOOKAHEAD * self._count

    def _idle_worker(self) -> Connection:
        """Return a worker without a job, and start one if there is none."""
        for worker in self._pids:
            if worker not in self._busy:
                return worker
        return self._start()

    def _receive(self) -> Iterator[tuple[int, R | Died]]:
        """Wait a while for jobs to end, and yield the number and result of each wanted one."""
        ready: list[Any] = wait([*self._busy], MEMORY_CHECK_S)
        for worker in ready:
            number = self._busy.pop(worker)
            try:
                result = worker.recv()
            except EOFError, OSError:
                self._kill_worker(worker)
                result = _WORKER_KILLED
            if number is not None:
                yield number, result

    def _send(self, worker: Connection, number: int, job: J) -> None:
        if self._takes_turns:
            self._files.restore()
        self._sent_jobs += 1
        with contextlib.suppress(OSError):  # reading reports it
            worker.send((job, self.limit_s))
        self._busy[worker] = number

    def _start(self) -> Connection:
        """Fork a worker, and return the pipe to it."""
        ours, theirs = Pipe()
        pid = fork_quietly()
        if pid == 0:
            # A worker notices the parent's death by EOF, so only the parent may keep these ends.
            for connection in (ours, *self._pids):
                connection.close()
            _Worker[J, R](theirs).run(self._folder, self._work, self._shows_output)
        self._pids[ours] = pid
        # The worker does the same; either may come first.
        with contextlib.suppress(OSError):
            os.setpgid(pid, pid)
        theirs.close()
        return ours

    def restore_output(self) -> list[str]:
        """Restore the files that jobs seemed only to write, now and before each later job.

        Returns their paths.  If there are none, nothing changes.
        """
        paths = self._files.output_paths()
        if paths:
            self.on_state(paths)
            self._kill()
            self._takes_turns, self._count = True, 1
            self._files.treat_output_as_state()
            self._files.restore()
        return paths

    def close(self) -> None:
        """Kill the workers and their runs, and restore the files in which runs kept state."""
        self._kill()
        self._files.restore()

    def _kill(self) -> None:
        for worker in [*self._pids]:
            self._kill_worker(worker)
        self._busy.clear()

    def _kill_worker(self, worker: Connection) -> None:
        pid = self._pids.pop(worker)
        with contextlib.suppress(OSError):
            os.killpg(pid, signal.SIGKILL)
        with contextlib.suppress(OSError):
            os.waitpid(pid, 0)
        worker.close()


def fork_quietly() -> int:
    """Call ``os.fork`` without its warning."""
    with warnings.catch_warnings():
        # About threads, such as those of pytest-xdist; the child does not use them.
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()


def _silence() -> None:
    """Discard the output of runs; pytest shows that of the one that it reports."""
    null = os.open(os.devnull, os.O_RDWR)
    for number in (0, 1, 2):
        os.dup2(null, number)
    # pytest reads and empties the files in which it captures output, so workers cannot share them.
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError, AttributeError):
            if stream.fileno() > 2:
                with tempfile.TemporaryFile() as file:
                    os.dup2(file.fileno(), stream.fileno())


class _Worker[J, R]:
    """The state of a worker, and of the processes that are forked from it."""

    def __init__(self, parent: Connection) -> None:
        self._parent = parent
        self._group = os.getpid()
        self._job: J
        self._limit_s = 0.0
        # In the process of a job, the pipe for its result.
        self._result: Connection | None = None

    def run(
        self, folder: Path, work: Callable[[Callable[[], J]], R], shows_output: bool
    ) -> NoReturn:
        """Run ``work``; normally only the process of a job gets to its end and sends a result."""
        try:
            os.setpgid(0, 0)  # Ctrl-C reaches only the parent, which kills the group
            if shows_output:
                # A terminal may stop a background group that writes to it.
                signal.signal(signal.SIGTTOU, signal.SIG_IGN)
            else:
                _silence()
            tempfile.tempdir = tempfile.mkdtemp(dir=folder)
            result: R | Died
            try:
                result = work(self._fork_for_each_job)
            except Exception:
                reason = "" if self._result else "the cluster did not start:\n"
                result = Died(reason + traceback.format_exc())
            # If the preparation has failed, this is still the worker, and every job gets that.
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
                # This is a job's process.  None tells the old worker to leave the parent to it.
                self._result.send(None)
            gc.freeze()  # a collection would copy every page
            while True:
                reader, self._result = Pipe(duplex=False)
                pid = fork_quietly()
                if pid == 0:
                    return self._job
                self._result.close()
                self._parent.send(self._result_of(pid, reader))
                self._job, self._limit_s = self._parent.recv()
        except BaseException:  # the test's code must not see it
            self._end_group()

    def _result_of(self, pid: int, reader: Connection) -> R | Died:
        """Wait for the result of a job's process, and then kill that process."""
        result: R | Died | None = None
        with reader, contextlib.suppress(EOFError):
            # The parent sends nothing during a job, so it is readable only when it is gone.
            timeout_s = None if math.isinf(self._limit_s) else self._limit_s
            if reader not in wait([reader, self._parent], timeout_s):
                result = Died(
                    f"it did not end within {self._limit_s:.0f} s of real time; look for a loop "
                    "or a blocking call that never awaits"
                )
            elif (result := reader.recv()) is None:
                # The child has taken over as the worker.
                os.waitpid(pid, 0)
                self._end_group()
        os.kill(pid, signal.SIGKILL)
        _, status = os.waitpid(pid, 0)
        if result is None:
            code = os.waitstatus_to_exitcode(status)
            hint = " (SIGKILL, as when memory runs out)" if code == -signal.SIGKILL else ""
            return Died(f"its process ended with status {code}{hint}")
        return result

    def _end_group(self) -> NoReturn:
        """Kill the worker and all processes that were forked from it."""
        with contextlib.suppress(OSError):
            os.killpg(self._group, signal.SIGKILL)
        os._exit(1)
