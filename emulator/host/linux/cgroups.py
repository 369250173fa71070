"""Limits the CPU time of containers with cgroups, if one is delegated to the user.

An unprivileged user may create cgroups below a delegated one, whose directory belongs to the user
and has the ``cpu`` controller (Linux's Documentation/admin-guide/cgroup-v2.rst).  Its processes
must then move to a separate cgroup, because only leaves may contain processes.
"""

from __future__ import annotations

import contextlib
import errno
import os
import zlib
from pathlib import Path
from typing import Final

# The leaf cgroup to which the processes of the delegated cgroup move.
REST: Final = "podwire-rest"
# Retries of that move, because processes may fork meanwhile.
MOVES: Final = 20
# Kubernetes' period for CPU quotas.
PERIOD_US: Final = 100_000
MIN_QUOTA_US: Final = 1_000


def delegated_group(proc: Path = Path("/proc/self")) -> Path | None:
    """Return the directory of the cgroup that is delegated to this user, or None."""
    try:
        lines = (proc / "cgroup").read_text().splitlines()
        mounts = (line.split() for line in (proc / "mountinfo").read_text().splitlines())
        path = next(line[len("0::/") :] for line in lines if line.startswith("0::/"))
        top = next(each[4] for each in mounts if each[each.index("-") + 1] == "cgroup2")
        folder = Path(top, path)
        if folder.name == REST:
            folder = folder.parent
        has_cpu = "cpu" in (folder / "cgroup.controllers").read_text().split()
    except OSError, StopIteration:
        return None
    names = (".", "cgroup.procs", "cgroup.subtree_control")
    return folder if has_cpu and all(os.access(folder / name, os.W_OK) for name in names) else None


class CpuCgroups:
    """The groups of one node's containers."""

    def __init__(self, folder: Path, owner: str) -> None:
        """``folder`` is a delegated group; ``owner`` distinguishes these cgroups from others."""
        self._folder = folder
        self._prefix = f"podwire-{zlib.crc32(owner.encode()):08x}-"
        for old in folder.glob(f"{self._prefix}*"):  # of a node that was killed
            self.remove(old)

    def make(self, name: str, cpus: float) -> Path:
        """Create a cgroup limited to the given number of CPUs; raises OSError."""
        if "cpu" not in (self._folder / "cgroup.subtree_control").read_text().split():
            self._share_out()
        group = self._folder / (self._prefix + name)
        group.mkdir()
        quota = max(MIN_QUOTA_US, round(cpus * PERIOD_US))
        (group / "cpu.max").write_text(f"{quota} {PERIOD_US}")
        return group

    def _share_out(self) -> None:
        """Move all processes to ``REST``, and enable the CPU controller for child cgroups."""
        rest = self._folder / REST
        rest.mkdir(exist_ok=True)
        for is_last in (*[False] * MOVES, True):
            for pid in (self._folder / "cgroup.procs").read_text().split():
                with contextlib.suppress(ProcessLookupError):
                    (rest / "cgroup.procs").write_text(pid)
            try:
                (self._folder / "cgroup.subtree_control").write_text("+cpu")
                return
            except OSError as error:
                if error.errno != errno.EBUSY or is_last:
                    raise

    @staticmethod
    def remove(group: Path) -> None:
        """Remove a group whose processes have exited."""
        with contextlib.suppress(OSError):  # the last is about to end; the next node removes it
            group.rmdir()
