"""Detects the exit of processes that are not children of this one."""

from __future__ import annotations

import os
import re
import select
import signal
import sys
from typing import NamedTuple

from podwire.emulator.base.errors import UsageError


def _pidfd_open(pid: int) -> int:
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    from podwire.emulator.host.linux import calls  # conda's Python lacks it

    return calls.pidfd_open(pid)


class WatchedProcess:
    """A process; on Linux, a later process with the same pid is not mistaken for it."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._descriptor: int | None = None
        self._ended = False
        if sys.platform == "linux":
            try:
                self._descriptor = _pidfd_open(pid)
            except ProcessLookupError:
                self._ended = True
            except OSError, ImportError:
                pass  # an old kernel, a sandbox that forbids it, or a Python without ctypes

    def has_ended(self) -> bool:
        """True if it has exited, even if it is still a zombie."""
        if self._descriptor is not None:
            poll = select.poll()
            poll.register(self._descriptor, select.POLLIN)
            return bool(poll.poll(0))
        if not self._ended:
            try:
                os.kill(self.pid, 0)
            except ProcessLookupError:
                self._ended = True
            except PermissionError:
                pass  # another user's
        return self._ended or _status(self.pid).is_zombie

    def descriptors(self) -> tuple[int, ...]:
        """File descriptors that forked processes must close."""
        return () if self._descriptor is None else (self._descriptor,)

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def identity(pid: int) -> str:
    """Distinguish a process from a later one with its pid; "" if it exited or is invisible."""
    started = _status(pid).started
    return started and f"{pid} {started}"


def has_identity(pid: int, stored: str) -> bool:
    """Return whether a process is the one for which ``identity`` returned ``stored``."""
    # On macOS, releases before 0.7.0 stored the whole seconds of the start time too.
    if found := re.fullmatch(r"(\d+) (\d+\.\d+)", stored):
        stored = f"{found[1]} {_fraction_of(float(found[2]))}"
    return bool(stored) and stored == identity(pid)


def is_suspended(pid: int) -> bool:
    """True if the process is stopped by Ctrl-Z or ``kill -STOP``."""
    return _status(pid).is_suspended


class _Status(NamedTuple):
    """The defaults describe a process that has exited or is invisible."""

    # The part of its start time that does not depend on the system clock.
    started: str = ""
    is_suspended: bool = False
    is_zombie: bool = False


def _status(pid: int) -> _Status:
    if sys.platform == "darwin":
        return _status_without_proc(pid)
    try:
        with open(f"/proc/{pid}/stat") as file:
            fields = file.read().rpartition(")")[2].split()  # those after the program's name
    except OSError:
        return _Status()
    return _Status(fields[19], fields[0] == "T", fields[0] == "Z") if fields else _Status()


def _status_without_proc(pid: int) -> _Status:
    import psutil

    try:
        process = psutil.Process(pid)
        state = process.status()
        if state == psutil.STATUS_ZOMBIE:
            return _Status(is_zombie=True)
        return _Status(_fraction_of(process.create_time()), state == psutil.STATUS_STOPPED)
    except psutil.Error:
        return _Status()


def _fraction_of(create_time: float) -> str:
    """Return the microseconds of a start time, such as ".250000".

    Since 7.1, psutil on macOS adds the whole seconds by which the clock has been set since psutil
    was imported.  Two observers of one process therefore agree only on the fraction.
    """
    return f"{create_time:.6f}"[-7:]


def parent_process() -> WatchedProcess:
    """The process that started this one; raises UsageError if it has already exited."""
    pid = os.getppid()
    parent = WatchedProcess(pid)
    # An orphaned process gets init or a "subreaper" as its new parent.  If the parent is still the
    # same after the pidfd was opened, the pidfd is that of the parent and not of a later process.
    if pid <= 1 or _is_of_another_session(pid) or parent.has_ended() or os.getppid() != pid:
        parent.close()
        raise UsageError(
            "--with-parent: the process that started podwire has already exited, or is not "
            "visible from this process"
        )
    return parent


def _is_of_another_session(pid: int) -> bool:
    """True if ``pid`` cannot have started this process, which inherited another session."""
    own = os.getsid(0)
    try:
        return own != os.getpid() and os.getsid(pid) != own
    except OSError:
        return False


def has_ended(pid: int) -> bool:
    """True if a process that is not our child has exited; see ``WatchedProcess``."""
    process = WatchedProcess(pid)
    try:
        return process.has_ended()
    finally:
        process.close()


def how_ended(code: int) -> str:
    """Describe an exit code of ``os.waitstatus_to_exitcode``."""
    if code >= 0:
        return f"exit status {code}"
    try:
        return f"killed by {signal.Signals(-code).name}"
    except ValueError:  # most real-time signals have no name
        return f"killed by signal {-code}"
