"""Removes the shared memory that the killed processes of a run have left, as PostgreSQL does.

Shared memory belongs to no process.  A segment counts as the run's if it did not exist when the run
began, if a process of the run was seen to create or map it, and if nothing uses it afterwards.
"""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.linux import calls
from podwire.testing.search.realtime.process_tree import all_processes, read_text

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

POSIX_DIRECTORY: Final = "/dev/shm"


class _Segment(NamedTuple):
    """A segment of System V."""

    id: int
    creator: int
    attachments: int


class SharedMemory:
    """Tracks the segments of one run; create it before the run begins."""

    def __init__(self) -> None:
        self._old_files = set(_files())
        self._old_segments = {segment.id for segment in _segments()}
        # The inodes of the run's files, and the IDs of its segments.
        self._files: set[int] = set()
        self._segments: set[int] = set()

    def observe(self, pids: Collection[int]) -> None:
        """Record the new segments of the run's current processes."""
        if unknown := _files().keys() - self._old_files - self._files:
            self._files |= unknown & _mapped_files(pids)
        self._segments |= {each.id for each in _segments() if each.creator in pids}

    def remove(self) -> None:
        """Remove the run's segments; its processes must have exited."""
        if left := {inode: path for inode, path in _files().items() if inode in self._files}:
            for inode in left.keys() - _mapped_files(all_processes()):
                with contextlib.suppress(OSError):
                    os.unlink(left[inode])
        for segment in _segments():
            if segment.id in self._segments - self._old_segments and not segment.attachments:
                with contextlib.suppress(OSError):
                    calls.remove_shared_memory(segment.id)


def _files() -> dict[int, str]:
    """Return the paths of POSIX shared memory and semaphores, by inode."""
    try:
        with os.scandir(POSIX_DIRECTORY) as entries:
            return {
                each.inode(): each.path for each in entries if each.is_file(follow_symlinks=False)
            }
    except OSError:
        return {}


def _mapped_files(pids: Iterable[int]) -> set[int]:
    """Return the inodes of the files in ``POSIX_DIRECTORY`` that processes have mapped."""
    try:
        number = os.stat(POSIX_DIRECTORY).st_dev
    except OSError:
        return set()
    # A container has another file system at the same path.
    device = f" {os.major(number):02x}:{os.minor(number):02x} "
    lines = (line for pid in pids for line in read_text(f"/proc/{pid}/maps").split("\n"))
    return {int(line.split()[4]) for line in lines if device in line}


def _segments() -> list[_Segment]:
    rows = (line.split() for line in read_text("/proc/sysvipc/shm").splitlines()[1:])
    return [_Segment(id=int(row[1]), creator=int(row[4]), attachments=int(row[6])) for row in rows]
