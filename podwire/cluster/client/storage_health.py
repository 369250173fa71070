"""Checks whether a cluster can store changes: etcd's alarms and the disk's free space."""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.sockets import ETCD_SOCKET
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.client import ServerClient

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# An answer takes milliseconds, but some seconds if there are more busy processes than cores.
RESPONSE_TIMEOUT_S: Final = 4.0
# With less free space than this, the disk counts as full.
MIN_FREE_BYTES: Final = 256 * 1024


async def write_fault(status: ClusterStatus) -> str:
    """Why the cluster cannot store changes (a full disk, an etcd alarm); "" if it can."""
    faults = None
    if status["etcd"].get("ready"):
        faults = await etcd_faults(ClusterDirectory(status["name"]).sockets / ETCD_SOCKET)
    if faults:
        return f"etcd: {faults[0]}"
    return next(iter(disk_faults(status["directory"])), "")


async def etcd_faults(control: Path) -> list[str] | None:
    """Return why the embedded etcd rejects writes; None if it does not respond."""
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S), ServerClient(control) as client:
            return (await client.status())["faults"]
    return None


def disk_faults(directory: str) -> list[str]:
    """A message if the cluster's disk is full; nodes notice that before etcd's log does."""
    try:
        disk = os.statvfs(directory)
    except OSError:
        return []
    is_root = os.geteuid() == 0  # it may use reserved blocks
    free_bytes = (disk.f_bfree if is_root else disk.f_bavail) * disk.f_frsize
    # File systems without a fixed size report a total of zero.
    if disk.f_blocks and free_bytes < MIN_FREE_BYTES:
        return [f"disk full: {free_bytes // 1024} KiB of space left for {directory}; free some"]
    if disk.f_files and not (disk.f_ffree if is_root else disk.f_favail):
        return [f"disk full: no inodes left for {directory}; delete some files"]
    return []
