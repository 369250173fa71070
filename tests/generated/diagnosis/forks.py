"""Runs a coroutine in a copy of a simulated cluster, which leaves the original as it is."""

from __future__ import annotations

import contextlib
import os
import pickle
import signal
import tempfile
import traceback
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.testing.search.snapshots import DirectorySnapshot

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType


# The real time after which a copy is killed; a busy host can slow a run twentyfold.
LIMIT_S: Final = 900
# The innermost calls that are reported for a copy that does not end.
_STACK_DEPTH: Final = 20

# The value of ``cpu_s`` at which the copies of this process are stopped.
_cpu_deadline_s: float | None = None


class CopyError(Exception):
    """A copy raised an exception, or ended without a result."""


class CpuLimitError(CopyError):
    """A copy was stopped because the time of ``cpu_limit`` was used up."""


def cpu_s() -> float:
    """Return the CPU time of this process and of its finished copies."""
    return sum(os.times()[:4])


@contextlib.contextmanager
def cpu_limit(seconds: float) -> Iterator[None]:
    """Limit the CPU time of all copies that are started in the block, nested ones included."""
    global _cpu_deadline_s
    before, _cpu_deadline_s = _cpu_deadline_s, cpu_s() + seconds
    try:
        yield
    finally:
        _cpu_deadline_s = before


def _exit_with(result: object, writer: int) -> NoReturn:
    try:
        signal.setitimer(signal.ITIMER_PROF, 0)
        with open(writer, "wb") as pipe:
            pickle.dump(result, pipe)
    finally:
        os._exit(0)


def _stop_after(seconds: float, writer: int) -> None:
    """Make this copy exit with its stack after that much CPU time."""
    global _cpu_deadline_s

    def stop(_: int, frame: FrameType | None) -> NoReturn:
        # The cluster's event loop would catch an exception.
        stack = "".join(traceback.format_stack(frame, _STACK_DEPTH))
        _exit_with(CpuLimitError(f"stopped at the CPU time limit, in:\n{stack}"), writer)

    _cpu_deadline_s = cpu_s() + seconds
    signal.signal(signal.SIGPROF, stop)
    signal.setitimer(signal.ITIMER_PROF, seconds)


def fork() -> int:
    with warnings.catch_warnings():
        # About threads, such as those of pytest-xdist; the child does not use them.
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()


class Checkpoint:
    """The present state of this process and of its temporary directory."""

    def __init__(self) -> None:
        self._files = DirectorySnapshot(Path(tempfile.gettempdir()))
        self._files.release()

    def call[T](self, function: Callable[[], T], limit_s: int = LIMIT_S) -> T:
        """Return the result of a function in a child process that starts from this state."""
        remaining_s = None if _cpu_deadline_s is None else _cpu_deadline_s - cpu_s()
        if remaining_s is not None and remaining_s <= 0:
            raise CpuLimitError("stopped at the CPU time limit")
        reader, writer = os.pipe()
        if not (pid := fork()):
            try:
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
                signal.alarm(limit_s)
                if remaining_s is not None:
                    _stop_after(remaining_s, writer)
                try:
                    self._files.restore()
                    result: object = function()
                except CpuLimitError as error:
                    result = error
                except BaseException:
                    result = CopyError(traceback.format_exc())
                _exit_with(result, writer)
            finally:
                os._exit(0)
        os.close(writer)
        with open(reader, "rb") as pipe:
            data = pipe.read()
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        result = pickle.loads(data) if data else CopyError(f"a copy ended with status {code}")
        if isinstance(result, CopyError):
            raise result
        return result
