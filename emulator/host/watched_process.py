"""Detects the exit of processes that are not children of this one."""

from __future__ import annotations

import os
import select
import signal
import sys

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
            except (OSError, ImportError):
                pass  # an old kernel, a sandbox that forbids it, or a Python without ctypes

    def has_ended(self) -> bool:
        """True if it has exited, even if it is still a zombie (Linux)."""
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
        return self._ended

    def descriptors(self) -> tuple[int, ...]:
        """File descriptors that forked processes must close."""
        return () if self._descriptor is None else (self._descriptor,)

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def identity(pid: int) -> str:
    """Distinguish a process from a later one with its pid; "" if it exited or is invisible."""
    fields = _status_fields(pid)
    return f"{pid} {fields[19]}" if fields else ""  # the time of its start


def is_suspended(pid: int) -> bool:
    """True if the process is stopped by Ctrl-Z or ``kill -STOP`` (Linux)."""
    return _status_fields(pid)[:1] == ["T"]


def _status_fields(pid: int) -> list[str]:
    """What /proc/PID/stat has after the program's name: the state is the first field."""
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()
    except OSError:
        return []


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
