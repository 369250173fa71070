"""Gives each forked run the files that the cluster had when it was up."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from pathlib import Path
from typing import NamedTuple

from podwire.emulator.base.files.descriptors import open_paths


class _Saved(NamedTuple):
    """A directory entry; ``content`` is a file's data, a link's target, or empty."""

    mode: int
    content: bytes


class _OpenFile(NamedTuple):
    """What is needed to open a descriptor again."""

    path: str
    flags: int
    offset: int


def _read(path: str, mode: int) -> _Saved:
    if stat.S_ISLNK(mode):
        return _Saved(mode, os.fsencode(os.readlink(path)))
    if stat.S_ISREG(mode):
        return _Saved(mode, Path(path).read_bytes())
    return _Saved(mode, b"")


class DirectorySnapshot:
    """The contents of a directory, in memory."""

    def __init__(self, root: Path) -> None:
        self._root = os.path.realpath(root)
        self._saved: dict[str, _Saved] = {}
        for directory, directories, files in os.walk(self._root):
            for name in (*directories, *files):
                path = os.path.join(directory, name)
                self._saved[path] = _read(path, os.lstat(path).st_mode)
        # The descriptors that ``release`` closed, by their numbers.
        self._open: dict[int, _OpenFile] = {}

    def release(self) -> None:
        """Close this process's files in the directory, because forks share offsets and locks.

        Each descriptor points to /dev/null meanwhile, so that its number stays reserved.
        """
        import fcntl

        with open(os.devnull) as null:
            for number, path in open_paths().items():
                with contextlib.suppress(OSError):
                    if path in self._saved:
                        flags = fcntl.fcntl(number, fcntl.F_GETFL)
                        offset = os.lseek(number, 0, os.SEEK_CUR)
                        self._open[number] = _OpenFile(path, flags, offset)
                        os.dup2(null.fileno(), number, inheritable=False)

    def restore(self) -> None:
        """Undo all changes, and reopen the files that were released."""
        intact: set[str] = set()
        self._prune(self._root, intact)
        for path, (mode, content) in self._saved.items():
            if path in intact:
                continue
            if stat.S_ISLNK(mode):
                os.symlink(content, path)
            elif stat.S_ISDIR(mode):
                os.mkdir(path, stat.S_IMODE(mode))
            elif stat.S_ISREG(mode):
                Path(path).write_bytes(content)
                os.chmod(path, stat.S_IMODE(mode))
        for number, (path, flags, offset) in self._open.items():
            reopened = os.open(path, flags)
            os.lseek(reopened, offset, os.SEEK_SET)
            os.dup2(reopened, number, inheritable=False)
            os.close(reopened)

    def _prune(self, directory: str, intact: set[str]) -> None:
        """Delete the entries that cannot be restored in place, and collect the unchanged ones."""
        for entry in list(os.scandir(directory)):
            mode = entry.stat(follow_symlinks=False).st_mode
            saved = self._saved.get(entry.path)
            if saved is None or saved.mode != mode:
                if stat.S_ISDIR(mode):
                    shutil.rmtree(entry.path)
                else:
                    os.unlink(entry.path)
            elif saved == _read(entry.path, mode):
                intact.add(entry.path)
                if stat.S_ISDIR(mode):
                    self._prune(entry.path, intact)
            elif stat.S_ISLNK(mode):
                os.unlink(entry.path)
