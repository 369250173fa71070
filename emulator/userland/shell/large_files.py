"""Stores a pod's large files in unlinked files on disk.

The content is never entirely in memory and is freed with its last reference, even if the process
is killed.  Zeros use no space: they become holes in a sparse file.
"""

from __future__ import annotations

import os
import tempfile
import weakref
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

# A file that grows beyond this goes to disk.  Each one there is an open descriptor.
LARGE_FILE_BYTES: Final = 256 * 1024


class LargeFile:
    """Bytes that only grow; raises OSError as the disk does, such as ENOSPC."""

    __slots__ = ("__weakref__", "_fd", "_size")

    def __init__(self, folder: Path, data: bytes | bytearray = b"") -> None:
        folder.mkdir(parents=True, exist_ok=True)
        file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115  closed below
        weakref.finalize(self, file.close)
        self._fd = file.fileno()
        self._size = 0
        if data:
            self.append(data)

    def __len__(self) -> int:
        """The size in bytes."""
        return self._size

    def append(self, data: bytes | bytearray) -> None:
        """Add bytes at the end, all or none."""
        end = self._size + len(data)
        if data.count(0) == len(data):
            os.ftruncate(self._fd, end)
        else:
            view, at = memoryview(data), self._size
            while view:
                written = os.pwrite(self._fd, view, at)
                view, at = view[written:], at + written
        self._size = end

    def read(self, offset: int, size: int) -> bytes:
        """At most ``size`` bytes from ``offset`` on."""
        return os.pread(self._fd, min(size, max(0, self._size - offset)), offset)
