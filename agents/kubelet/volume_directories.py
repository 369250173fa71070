"""Materializes volumes as host directories, for programs that are real processes."""

from __future__ import annotations

import contextlib
import os
import posixpath
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux.root_ids import give_to, take_back
from podwire.emulator.host.linux.user_namespace import remove_all

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from podwire.emulator.userland.shell.files import MemoryFiles

# Bytes copied per chunk.
PIECE: Final = 1 << 20


class VolumeFolder:
    """A copy of a volume's files, which follows when ConfigMaps and Secrets change."""

    def __init__(
        self, path: Path, volume: MemoryFiles, remove: Callable[[Path], None], owner: int = 0
    ) -> None:
        """``owner`` gets the files if it is not 0; see ``root_ids.container_root``."""
        self.path = path
        self._owner = owner
        self._remove = remove
        path.mkdir(parents=True)
        if not volume.is_from_api:
            let_all_write(path)
        self._volume = volume
        self._written: set[str] = set()
        self.update()

    def update(self) -> None:
        """Write the volume's files, and delete the copies of those that it no longer has."""
        before, self._written = self._written, set()
        self._copy("/")
        for name in before - self._written:
            remove_all(f"{self.path}{name}")
        give_to(self._owner, os.fspath(self.path))

    def _copy(self, folder: str) -> None:
        for name in self._volume.listdir(folder):
            if name in (".", ".."):  # of a ConfigMap's odd items
                continue
            path = posixpath.join(folder, name)
            target = f"{self.path}{path}"
            if self._volume.is_dir(path):
                os.makedirs(target, exist_ok=True)
                self._copy(path)
                continue
            if os.path.isdir(target) and not os.listdir(target):
                continue  # the mount point of another volume, which hides this file
            self._written.add(path)
            part, offset = f"{target}.new", 0
            with open(part, "wb") as file:
                if self._owner:  # before a program can see it
                    os.fchown(
                        file.fileno(), self._owner, os.stat(file.fileno()).st_gid or self._owner
                    )
                os.fchmod(file.fileno(), self._mode(path, target))
                while piece := self._volume.read_part(path, offset, PIECE):
                    file.write(piece)
                    offset += len(piece)
            os.replace(part, target)  # a program sees the old file or the new one

    def _mode(self, path: str, target: str) -> int:
        """Return a file's permission bits, including any change for ``fsGroup``."""
        try:
            return stat.S_IMODE(os.stat(target).st_mode)
        except FileNotFoundError:
            return self._volume.mode_of(path)

    def remove(self) -> None:
        """Release the volume, which is no longer in use."""
        self._remove(self.path)


def let_all_write(folder: Path) -> None:
    """Let every user of a pod write to a new volume, as Kubernetes does."""
    with contextlib.suppress(PermissionError):  # a program has made it its own
        if not any(folder.iterdir()):
            folder.chmod(0o777)


def return_to_root(folder: Path, node_root: Path) -> None:
    """As root, undo each ``chown`` in a volume, unless a link leads out of the node's files."""
    resolved = folder.resolve()
    if os.geteuid() == 0 and resolved.is_dir() and resolved.is_relative_to(node_root.resolve()):
        take_back(os.fspath(resolved))


def directory_of(
    volume: MemoryFiles, new: Path, remove: Callable[[Path], None], owner: int = 0
) -> Path:
    """The folder of a volume; ``new`` is where it is made if it has none yet.

    ``remove`` gets it when the volume is no longer in use.
    """
    if volume.copy is None:
        volume.copy = VolumeFolder(new, volume, remove, owner)
    return volume.copy.path
