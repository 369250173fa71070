"""The resource usage of real programs, read from /proc."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

# The file in /proc/PID and its fields with the memory that no file backs.  RSS is quick to read,
# but counts a shared page in each process, so it is an upper bound.  PSS divides shared pages.
_QUICK: Final = ("status", (b"RssAnon:", b"RssShmem:"))
_EXACT: Final = ("smaps_rollup", (b"Pss_Anon:", b"Pss_Shmem:"))
_TICKS: Final = os.sysconf("SC_CLK_TCK")


class Used(NamedTuple):
    """The usage of some processes and their descendants; ``memory`` is in bytes."""

    cpu_s: float
    memory: int


def used_by(pids: Iterable[int]) -> Used:
    """The total of these processes and their descendants; exited ones count as zero."""
    found = with_descendants(pids)
    return Used(float(sum(_each(_cpu_s, found))), int(sum(_each(_exact_memory, found))))


def need_more_than(memory: int, pids: Iterable[int]) -> bool:
    """Whether these processes and their descendants have more bytes than that."""
    found = with_descendants(pids)
    return sum(_each(_quick_memory, found)) > memory and sum(_each(_exact_memory, found)) > memory


def _each(measure: Callable[[int], float], pids: Iterable[int]) -> Iterator[float]:
    for pid in pids:
        try:
            yield measure(pid)
        except OSError, IndexError:  # it has exited
            continue


def _read(pid: int, name: str) -> bytes:
    with open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()


def with_descendants(pids: Iterable[int]) -> list[int]:
    """These processes and all their descendants."""
    found = dict.fromkeys(pids)
    waiting = [*found]
    while waiting:
        pid = waiting.pop()
        try:
            threads = os.listdir(f"/proc/{pid}/task")
            children = [_read(pid, f"task/{thread}/children").split() for thread in threads]
        except OSError:
            continue
        new = [int(child) for each in children for child in each]
        found.update(dict.fromkeys(new))
        waiting += new
    return [*found]


def _cpu_s(pid: int) -> float:
    """Its own time, and that of its children that have exited."""
    # The name before may contain anything.
    fields = _read(pid, "stat").rpartition(b")")[2].split()
    return sum(map(int, fields[11:15])) / _TICKS


def _memory(pid: int, file: str, names: tuple[bytes, ...]) -> int:
    lines = (line.split() for line in _read(pid, file).splitlines())
    return sum(int(line[1]) for line in lines if line and line[0] in names) * 1024


def _quick_memory(pid: int) -> int:
    return _memory(pid, *_QUICK)


def _exact_memory(pid: int) -> int:
    return _memory(pid, *_EXACT)
