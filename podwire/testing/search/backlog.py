"""A queue that keeps only its two ends in memory."""

from __future__ import annotations

import pickle
import shutil
import zlib
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.testing.backends.leftovers import create_directory

if TYPE_CHECKING:
    from pathlib import Path


# At most twice as many entries are in memory.
BATCH_SIZE: Final = 64


class Backlog[T]:
    """First in, first out.  The entries between the ends wait in files, one for each batch."""

    def __init__(self) -> None:
        self._oldest: deque[T] = deque()
        self._newest: list[T] = []
        self._folder: Path | None = None
        # The numbers of the files that exist.
        self._files = range(0)

    def append(self, entry: T) -> None:
        """Add an entry, which must be picklable."""
        self._newest.append(entry)
        if len(self._newest) == BATCH_SIZE:
            self._path(self._files.stop).write_bytes(zlib.compress(pickle.dumps(self._newest)))
            self._files = range(self._files.start, self._files.stop + 1)
            self._newest = []

    def take(self) -> T:
        """Remove and return the oldest entry; raises IndexError if there is none."""
        if not self._oldest and self._files:
            path, self._files = self._path(self._files.start), self._files[1:]
            self._oldest.extend(pickle.loads(zlib.decompress(path.read_bytes())))
            path.unlink()
        elif not self._oldest:
            self._oldest, self._newest = deque(self._newest), []
        return self._oldest.popleft()

    def close(self) -> None:
        """Remove the files."""
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    def _path(self, number: int) -> Path:
        self._folder = self._folder or create_directory()
        return self._folder / str(number)
