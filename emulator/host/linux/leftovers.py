"""Terminates programs whose network was removed."""

from __future__ import annotations

import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

# ``podwire join`` terminates its own program, and reports why.
FIRST_S: Final = 1.0
# How long programs get between SIGHUP, as when a terminal is closed, and SIGKILL.
GRACE_S: Final = 2.0
# Then the kernel itself must be stuck: nothing more can be done.
KILL_TIMEOUT_S: Final = 10.0
POLL_S: Final = 0.05


def programs_in(namespaces: Collection[int], kind: str = "net") -> list[int]:
    """The processes in namespaces of a kind, which are given by the numbers of their inodes."""
    found = []
    for name in os.listdir("/proc"):
        if name.isdigit():
            # It may have exited, or be another user's.
            with contextlib.suppress(OSError):
                if os.stat(f"/proc/{name}/ns/{kind}").st_ino in namespaces:
                    found.append(int(name))
    return found


def end_programs(
    namespaces: Collection[int], clock: Callable[[], float], sleep: Callable[[float], None]
) -> None:
    """End these processes, unless others do, and return when they are gone."""
    if programs_in(namespaces):
        sleep(FIRST_S)
    began = clock()
    signalled: set[int] = set()
    while (found := programs_in(namespaces)) and clock() < began + KILL_TIMEOUT_S:
        is_overdue = clock() >= began + GRACE_S
        for pid in found:
            if is_overdue or pid not in signalled:
                signalled.add(pid)
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL if is_overdue else signal.SIGHUP)
        sleep(POLL_S)


def kill_all_in(mounts: int) -> bool:
    """Kill the processes of a container by its mount namespace; False if there are none.

    They may fork at any time: call it until it finds none.
    """
    found = programs_in((mounts,), "mnt")
    for pid in found:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return bool(found)


def set_stopped(mounts: int, *, is_stopped: bool) -> None:
    """Stop or continue the processes of a container, also those that they fork meanwhile."""
    signalled: set[int] = set()
    while found := {*programs_in((mounts,), "mnt")} - signalled:
        for pid in found:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP if is_stopped else signal.SIGCONT)
        if not is_stopped:
            return
        signalled |= found
