"""The tables of a file system in memory, by absolute path.

Each write asks whether its path is a directory, and how full the file system is.  The tables keep
these answers up to date, so that a write does not depend on the number of other files.  Change them
only by assignment, ``del`` and ``clear``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.large_files import LargeFile

if TYPE_CHECKING:
    from collections.abc import Mapping

type Content = bytes | bytearray | LargeFile
# A content and its mtime.
type File = tuple[Content, float]


class PathTable[V](dict[str, V]):
    """Knows the directories that exist because it has a path below them."""

    def __init__(self, entries: Mapping[str, V] | None = None) -> None:
        super().__init__()
        # How many paths are below each directory; the root is "".
        self._below: dict[str, int] = {}
        for path, value in (entries or {}).items():
            self[path] = value

    def has_below(self, directory: str) -> bool:
        """Return whether a path is in a directory, at any depth."""
        return directory.rstrip("/") in self._below

    def __setitem__(self, path: str, value: V) -> None:
        if path not in self:
            self._count(path, 1)
        super().__setitem__(path, value)

    def __delitem__(self, path: str) -> None:
        super().__delitem__(path)
        self._count(path, -1)

    def clear(self) -> None:
        """Remove all entries."""
        for path in list(self):
            del self[path]

    def _count(self, path: str, change: int) -> None:
        while "/" in path:
            path = path.rpartition("/")[0]
            if count := self._below.pop(path, 0) + change:
                self._below[path] = count


class FileTable(PathTable[File]):
    """Also knows the bytes of its files.  Assign a file again after it has grown in place."""

    def __init__(self, entries: Mapping[str, File] | None = None) -> None:
        self.in_memory = self.on_disk = 0
        # As of each file's last assignment.
        self._sizes: dict[str, int] = {}
        super().__init__(entries)

    def __setitem__(self, path: str, value: File) -> None:
        if path in self:
            self._resize(path, 0)
        super().__setitem__(path, value)
        self._resize(path, len(value[0]))

    def __delitem__(self, path: str) -> None:
        self._resize(path, 0)
        del self._sizes[path]
        super().__delitem__(path)

    def _resize(self, path: str, size: int) -> None:
        change = size - self._sizes.get(path, 0)
        if isinstance(self[path][0], LargeFile):
            self.on_disk += change
        else:
            self.in_memory += change
        self._sizes[path] = size
