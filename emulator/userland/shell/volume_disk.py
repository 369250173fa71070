"""Access to a volume's directory, which real containers can change at any moment."""

from __future__ import annotations

import contextlib
import os
import stat
from typing import TYPE_CHECKING

from podwire.emulator.base import linux

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


class VolumeDisk:
    """The files below a directory; paths are absolute within it.

    The node has more rights than containers, so a symbolic link must not lead it out of the
    directory, even if a container creates the link after the path was resolved.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = os.path.realpath(folder)

    @contextlib.contextmanager
    def _parent(self, path: str, *, follow: bool = True) -> Iterator[tuple[int, str]]:
        """Open the directory of a path without following links; yields it and the last name."""
        head, tail = (path, "") if follow else os.path.split(path)
        resolved = os.path.join(os.path.realpath(self._folder + head), tail)
        *parts, name = os.path.relpath(resolved, self._folder).split("/")
        if ".." in (*parts, name):
            raise linux.error(linux.EACCES, path=path)
        flags = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW
        try:
            with contextlib.ExitStack() as opened:
                place = None
                for part in (self._folder, *parts):
                    place = os.open(part, flags, dir_fd=place)
                    opened.callback(os.close, place)
                assert place is not None
                yield place, name
        except OSError as error:
            raise linux.error(linux.errno_of(error) or linux.EIO, path=path) from None

    @contextlib.contextmanager
    def _open(self, path: str, flags: int) -> Iterator[int]:
        with self._parent(path) as (place, name):
            # Opening a named pipe must not block the node.
            descriptor = os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o666, dir_fd=place)
            try:
                yield descriptor
            finally:
                os.close(descriptor)

    def stat(self, path: str) -> os.stat_result:
        """The status of a file or directory."""
        with self._parent(path) as (place, name):
            return os.stat(name, dir_fd=place, follow_symlinks=False)

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        with self._open(path, os.O_RDONLY | os.O_DIRECTORY) as descriptor:
            return sorted(os.listdir(descriptor))

    def read_part(self, path: str, offset: int, size: int) -> bytes:
        """At most ``size`` bytes from ``offset`` on."""
        with self._open(path, os.O_RDONLY) as descriptor:
            is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
            return os.pread(descriptor, size, offset) if is_file else b""

    def write(self, path: str, data: bytes, *, append: bool, mtime: float | None = None) -> None:
        """Replace or extend a file; ``mtime`` replaces the host's time, which may be another."""
        flags = os.O_WRONLY | os.O_CREAT | (os.O_APPEND if append else os.O_TRUNC)
        with self._open(path, flags) as descriptor, open(descriptor, "wb", closefd=False) as file:
            file.write(data)
            file.flush()
            if mtime is not None:
                with contextlib.suppress(PermissionError):  # it belongs to a real program's user
                    os.utime(descriptor, (mtime, mtime))

    def set_mtime(self, path: str, mtime: float) -> None:
        """Change the modification time."""
        with self._open(path, os.O_RDONLY) as descriptor:
            os.utime(descriptor, (mtime, mtime))

    def set_mode(self, path: str, mode: int) -> None:
        """Change the permission bits."""
        with self._open(path, os.O_RDONLY) as descriptor:
            os.fchmod(descriptor, mode)

    def remove(self, path: str) -> None:
        """Unlink a file."""
        with self._parent(path, follow=False) as (place, name):
            os.unlink(name, dir_fd=place)

    def make_dir(self, path: str) -> None:
        """Create a directory."""
        with self._parent(path, follow=False) as (place, name):
            os.mkdir(name, dir_fd=place)

    def remove_dir(self, path: str) -> None:
        """Remove an empty directory."""
        with self._parent(path, follow=False) as (place, name):
            os.rmdir(name, dir_fd=place)
