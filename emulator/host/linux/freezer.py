"""Freezes, thaws and kills all processes in some namespaces, for faults.

Each function returns when it has taken effect.  The cgroup freezer would need a delegated cgroup,
so these use signals.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux.leftovers import programs_in
from podwire.emulator.host.linux.usage import with_descendants

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, Iterable

# A process in a slow system call stops only when that returns, and then runs no more code.
SETTLE_S: Final = 2.0
POLL_S: Final = 0.001
# States in /proc/PID/stat.
STOPPED, DEAD = b"TtZX", b"ZX"


def freeze(namespaces: Collection[int], kind: str = "net") -> list[int]:
    """Stop the processes in namespaces, given by inode number, and return them."""
    stopped: dict[int, None] = {}
    deadline = time.monotonic() + SETTLE_S
    # A process may fork until it has stopped.
    while running := [pid for pid in _members(namespaces, kind) if pid not in stopped]:
        # Parents first: one that is in vfork() can stop only after its child has called exec().
        children = {child for pid in running for child in with_descendants([pid])[1:]}
        new = [pid for pid in running if pid not in children]
        stopped.update(dict.fromkeys(new))
        _signal(new, signal.SIGSTOP)
        _settle(new, STOPPED, deadline)
    return [*stopped]


def thaw(namespaces: Collection[int], kind: str = "net", keep: Collection[int] = ()) -> None:
    """Continue the processes, children first, so that a shell does not see a stopped job."""
    members = reversed(_members(namespaces, kind))
    _signal((pid for pid in members if pid not in keep), signal.SIGCONT)


def stopped_in(networks: Collection[int]) -> frozenset[int]:
    """Return the processes in network namespaces that are stopped."""
    return frozenset(filter(is_stopped, _members(networks, "net")))


def mounts_below(parents: Collection[int], network: int) -> set[int]:
    """Return the mount namespaces of the descendants that are in a network namespace."""
    found = set()
    for pid in with_descendants([*parents]):
        with contextlib.suppress(OSError):  # it has exited
            if os.stat(f"/proc/{pid}/ns/net").st_ino == network:
                found.add(os.stat(f"/proc/{pid}/ns/mnt").st_ino)
    return found


def kill(namespaces: Collection[int], kind: str = "net") -> None:
    """Kill the processes; they are stopped first, so that none reacts to the death of another."""
    found = freeze(namespaces, kind)
    _signal(found, signal.SIGKILL)
    _settle(found, DEAD, time.monotonic() + SETTLE_S)


def stop_process(pid: int) -> None:
    """Stop one process."""
    _signal([pid], signal.SIGSTOP)
    _settle([pid], STOPPED, time.monotonic() + SETTLE_S)


def is_stopped(pid: int) -> bool:
    """Return whether a process is stopped or has exited."""
    return _is_in(pid, STOPPED)


@contextlib.contextmanager
def networks_of(node: int) -> Generator[set[int]]:
    """The network namespaces of real programs that a node's process has open.

    They are held during the block: Linux reuses the number of a namespace immediately.
    """
    with contextlib.ExitStack() as held:
        found = set()
        for name in _listed(f"/proc/{node}/fd"):
            path = f"/proc/{node}/fd/{name}"
            with contextlib.suppress(OSError):  # it was closed
                if os.readlink(path).startswith("net:["):
                    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
                    held.callback(os.close, descriptor)
                    found.add(os.fstat(descriptor).st_ino)
        yield found


def _members(namespaces: Collection[int], kind: str) -> list[int]:
    """The processes, including those that made namespaces for themselves; older ones first."""
    if not namespaces:
        return []
    # A fault must never reach the namespace of the caller, which is the host's.
    others = set(namespaces) - {os.stat(f"/proc/self/ns/{kind}").st_ino}
    return with_descendants(programs_in(others, kind)) if others else []


def _signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _settle(pids: list[int], states: bytes, deadline: float) -> None:
    while (pids := [pid for pid in pids if not _is_in(pid, states)]) and (
        time.monotonic() < deadline
    ):
        time.sleep(POLL_S)


def _is_in(pid: int, states: bytes) -> bool:
    """Whether all threads of a process are in one of these states, or gone."""
    for thread in _listed(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/stat", "rb") as file:
            if file.read().rpartition(b")")[2][1:2] not in states:
                return False
    return True


def _listed(directory: str) -> list[str]:
    try:
        return os.listdir(directory)
    except OSError:  # the process has exited
        return []
