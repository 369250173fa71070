"""Reads how many CPUs, how much memory and how many processes the host offers to this process."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


def usable_cpus(root: Path = Path("/")) -> float:
    """Return the least of the CPUs in the affinity mask and the quotas of the cgroups."""
    cpus = os.process_cpu_count()
    return min([cpus or 1, *_cpu_quotas(root)])


def other_runnable_per_cpu(root: Path = Path("/")) -> float:
    """Return how many other threads run or wait to run now, for each CPU; 0 if unknown."""
    for line in _lines(root / "proc/loadavg"):
        # The fourth field is RUNNABLE/ALL, and counts the whole host even in a container.
        runnable = int(line.split()[3].partition("/")[0])
        return (runnable - 1) / (os.cpu_count() or 1)
    return 0.0


def free_memory_bytes(root: Path = Path("/")) -> int | None:
    """Return the least of what the host has free and what cgroups allow; None if unknown."""
    memory = [
        int(line.split()[1]) * 1024
        for line in _lines(root / "proc/meminfo")
        if line.startswith("MemAvailable:")
    ]
    for group in _cgroups(root):
        for limit in _numbers(group / "memory.max"):
            # Not memory.current: the cache of files in it is freed when programs need memory.
            stat = (line.split() for line in _lines(group / "memory.stat"))
            memory.append(limit - sum(int(size) for name, size in stat if name == "anon"))
    return min(memory, default=None)


def process_allowances(root: Path = Path("/")) -> Iterator[int]:
    """Yield how many more processes each cgroup with a limit allows."""
    for group in _cgroups(root):
        running = sum(_numbers(group / "pids.current"))
        yield from (limit - running for limit in _numbers(group / "pids.max"))


def _cpu_quotas(root: Path) -> Iterator[float]:
    """Yield the CPU limits of the cgroups around this process, in CPUs."""
    limits = [line.split() for group in _cgroups(root) for line in _lines(group / "cpu.max")]
    # In a container with cgroups of version 1, this directory is its own group.
    old = root / "sys/fs/cgroup/cpu"
    limits.append(_lines(old / "cpu.cfs_quota_us") + _lines(old / "cpu.cfs_period_us"))
    for words in limits:
        if len(words) == 2 and words[0].isdigit():  # neither "max" nor -1
            yield int(words[0]) / int(words[1])


def _cgroups(root: Path) -> Iterator[Path]:
    """Yield the directories of this process's group of version 2, and of those around it."""
    for line in _lines(root / "proc/self/cgroup"):
        if line.startswith("0::/"):
            own = Path(line.removeprefix("0::/"))
            yield from (root / "sys/fs/cgroup" / each for each in (own, *own.parents))


def _numbers(path: Path) -> list[int]:
    """Return the number in a file; none if it is missing or contains ``max``."""
    return [int(line) for line in _lines(path) if line.isdigit()]


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text().splitlines()
    except OSError:
        return []
