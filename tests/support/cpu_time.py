"""CPU time of a program and all its descendants, including detached and exited ones."""

from __future__ import annotations

import os
from pathlib import Path

from podwire.emulator.host.linux import calls

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def adopt_orphans() -> None:
    """Become the parent of processes that detach themselves, so that ``processor_s`` sees them."""
    calls.prctl(calls.PR_SET_CHILD_SUBREAPER, 1)


def processor_s() -> float:
    """What this process and its descendants have used so far."""
    parents, used = {}, {}
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        try:
            fields = (entry / "stat").read_text().rpartition(")")[2].split()
        except OSError:
            continue  # it has just exited
        pid = int(entry.name)
        parents[pid] = int(fields[1])
        # Its own, and that of children it has waited for.
        used[pid] = sum(map(int, fields[11:15]))
    ours = {os.getpid()}
    while found := {pid for pid, parent in parents.items() if parent in ours} - ours:
        ours |= found
    return sum(used[pid] for pid in ours) / TICKS_PER_S
