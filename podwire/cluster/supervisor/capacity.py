"""Checks that the host's memory and process limits suffice for a cluster."""

from __future__ import annotations

import os
import resource
from pathlib import Path
from typing import Final, NamedTuple

from podwire.emulator.base.cpython import tuning
from podwire.emulator.base.host_resources import free_memory_bytes, process_allowances

# Supervisor, zygote, etcd and control plane.
SERVERS: Final = 4
SERVERS_BYTES: Final = 150_000_000
# What a node takes, and what each other node adds to it; see docs/benchmarks.md.
NODE_BYTES: Final = 7_500_000 if tuning.is_enabled() else 14_700_000
PEER_BYTES: Final = 2_500 if tuning.is_enabled() else 4_400


class Capacity(NamedTuple):
    """The resources still available to this process; None if unlimited or unknown."""

    memory_bytes: int | None
    processes: int | None


def shortage(nodes: int, capacity: Capacity, mesh_bytes: int = 0, routers: int = 0) -> str | None:
    """Return one line with the required and available resources; None if they fit.

    ``routers`` of the ``nodes`` are routers, which take as much.
    """
    needed = SERVERS_BYTES + nodes * (NODE_BYTES + nodes * PEER_BYTES) + mesh_bytes
    lacks = []
    if capacity.memory_bytes is not None and needed > capacity.memory_bytes:
        lacks.append(
            f"{needed / 1e9:.2f} GB of memory ({capacity.memory_bytes / 1e9:.2f} GB are free)"
        )
    if capacity.processes is not None and SERVERS + nodes > capacity.processes:
        lacks.append(f"{SERVERS + nodes} processes ({capacity.processes} are allowed)")
    if not lacks:
        return None
    takes = "1 node needs" if nodes == 1 else f"{nodes} nodes need"
    if routers:
        takes = f"{nodes} machines, {routers} of them routers, need"
    return f"{takes} about {' and '.join(lacks)}; starting anyway"


def find_capacity(root: Path = Path("/")) -> Capacity:
    """The least of what the machine has free and what cgroups and ulimit allow."""
    allowed = resource.getrlimit(resource.RLIMIT_NPROC)[0]
    processes = [] if allowed == resource.RLIM_INFINITY or os.getuid() == 0 else [allowed]
    processes += process_allowances(root)
    return Capacity(free_memory_bytes(root), min(processes, default=None))
