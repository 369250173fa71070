"""Lists and stops the descendants of this process, which must be a subreaper.

Linux makes a subreaper the parent of its orphaned descendants, so even a daemon cannot leave.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.clock import unfrozen_s

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

POLL_S: Final = 0.02
# The time between SIGTERM and SIGKILL, and the time for which SIGKILL is repeated.
TERMINATE_S: Final = 2.0
KILL_S: Final = 10.0


def read_text(path: str) -> str:
    """Return a file of /proc or /sys, or "" if it or its process does not exist."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read().decode(errors="replace")
    except OSError:
        return ""


def all_processes() -> list[int]:
    """Return the pids of the host."""
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def threads_of(pid: int) -> list[str]:
    """Return the directories of a process's threads in /proc."""
    try:
        return [f"/proc/{pid}/task/{name}" for name in os.listdir(f"/proc/{pid}/task")]
    except OSError:
        return []


def descendants() -> list[int]:
    """Return the pids of all descendants, parents first."""
    own = os.getpid()
    children: Callable[[int], list[int]] = _listed_children
    if not os.path.exists(f"/proc/{own}/task/{own}/children"):  # an option of the kernel
        children = _children_by_parent().__getitem__
    found = [*children(own)]
    for pid in found:
        found += children(pid)
    return found


def _listed_children(pid: int) -> list[int]:
    lists = (read_text(f"{thread}/children") for thread in threads_of(pid))
    return [int(word) for text in lists for word in text.split()]


def _children_by_parent() -> dict[int, list[int]]:
    children = defaultdict[int, list[int]](list)
    for pid in all_processes():
        if fields := read_text(f"/proc/{pid}/stat").rpartition(")")[2].split():
            children[int(fields[1])].append(pid)
    return children


def reap() -> dict[int, int]:
    """Collect the children that have exited, and return their exit codes by pid."""
    codes = {}
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            codes[ended[0]] = os.waitstatus_to_exitcode(ended[1])
    return codes


def stop_descendants() -> list[int]:
    """Terminate all descendants, and then kill them; return those that cannot be killed."""
    # A fault may have frozen a process.
    _send(descendants(), signal.SIGTERM, signal.SIGCONT)
    kill_at = unfrozen_s() + TERMINATE_S
    while _has_children():
        if unfrozen_s() > kill_at + KILL_S:
            return descendants()
        if unfrozen_s() > kill_at:
            _send(descendants(), signal.SIGKILL)
        time.sleep(POLL_S)
    return []


def _has_children() -> bool:
    reap()
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _send(pids: Iterable[int], *numbers: int) -> None:
    for pid in pids:
        for number in numbers:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, number)
