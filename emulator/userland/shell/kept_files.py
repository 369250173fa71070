"""The files of a persistent volume or an emptyDir, which are also stored on the node's disk."""

from __future__ import annotations

import contextlib
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.permissions import directory as directory_permissions
from podwire.emulator.userland.program_io import make_dirs
from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import DISK_FILES_LIMIT_BYTES, MemoryFiles, normalize
from podwire.emulator.userland.shell.large_files import LARGE_FILE_BYTES, LargeFile
from podwire.emulator.userland.shell.stored_permissions import StoredPermissions
from podwire.emulator.userland.shell.volume_disk import VolumeDisk

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

# How much of a large file is in memory at a time while it is read.
_PIECE_BYTES: Final = 1024 * 1024


class KeptFiles(MemoryFiles):
    """A write-through copy of a directory on the node's disk.

    The directory is read when the first file is asked for.  Real programs work on it themselves:
    what they write later is not seen here.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        root: Path,
        directory: str,
        *,
        limit: int = DISK_FILES_LIMIT_BYTES,
        new_mode: int = 0o777,
    ) -> None:
        """``directory`` is a path below ``root``, the node's root.

        If it is missing, it is created with ``new_mode``.
        """
        super().__init__(clock, disk=root, disk_limit=limit)
        self._root = root
        self._base = normalize(directory)
        self.permissions = StoredPermissions(root, self._base)
        self.open_unrecorded()
        if not self.folder.is_dir():
            make_dirs(DiskFiles(root), self._base)
            self.permissions["/"] = directory_permissions(new_mode)
        self._kept = VolumeDisk(self.folder)
        self._is_read = False

    @property
    def folder(self) -> Path:
        """The directory on the host's disk."""
        return self._root / self._base.strip("/")

    def _opened(self) -> MemoryFiles:
        if not self._is_read:
            self._is_read = True
            with contextlib.suppress(PermissionError):
                self._load("/")
        return self

    def _load(self, directory: str) -> None:
        for name in self._kept.listdir(directory):
            # Real programs may keep files to their own users, or leave dangling links.
            with contextlib.suppress(PermissionError, FileNotFoundError):
                self._load_one(normalize(f"{directory}/{name}"))

    def _load_one(self, path: str) -> None:
        found = self._kept.stat(path)
        if stat.S_ISDIR(found.st_mode):
            self._directories[path] = None
            self._load(path)
            return
        content: bytes | LargeFile
        if found.st_size > LARGE_FILE_BYTES:
            content = LargeFile(self._root)
            while piece := self._kept.read_part(path, len(content), _PIECE_BYTES):
                content.append(piece)
        else:
            content = self._kept.read_part(path, 0, found.st_size)
        self._files[path] = (content, found.st_mtime)

    def clear(self) -> None:
        """Nothing: the files outlive the pods that use them."""

    def _on_write(self, name: str, data: bytes, *, append: bool) -> None:
        self._kept.write(name, data, append=append, mtime=self._files[name][1])

    def _on_set_mtime(self, name: str, mtime: float) -> None:
        self._kept.set_mtime(name, mtime)

    def _on_remove(self, name: str) -> None:
        self._kept.remove(name)

    def _on_make_dir(self, name: str) -> None:
        self._kept.make_dir(name)

    def _on_remove_dir(self, name: str) -> None:
        self._kept.remove_dir(name)
