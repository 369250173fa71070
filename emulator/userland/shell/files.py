"""File systems of pods: in memory, but for large files; those of nodes are in ``disk_files.py``.

Both take absolute paths and raise the errors of a real file system.  There are no symbolic links.
"""

from __future__ import annotations

import asyncio
import copy
import os
import posixpath
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.large_files import LARGE_FILE_BYTES, LargeFile

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from pathlib import Path

    Content = bytes | bytearray | LargeFile

# The total size of the files that a file system keeps in memory, and of those on disk.
MEMORY_FILES_LIMIT_BYTES: Final = 8 * 1024 * 1024
DISK_FILES_LIMIT_BYTES: Final = 1024 * 1024 * 1024
# The largest file that ``read`` returns as a whole; what may be larger is read in parts.
MAX_WHOLE_BYTES: Final = 16 * 1024 * 1024


def _random_bytes(size: int) -> bytes:
    """Return the host's random bytes, or in virtual time those of the simulated loop."""
    generate: Callable[[int], bytes] = getattr(asyncio._get_running_loop(), "urandom", os.urandom)
    return generate(size)


# What a read of so many bytes from a device returns.
DEVICES: Final[Mapping[str, Callable[[int], bytes]]] = {
    "/dev/null": lambda size: b"",
    "/dev/random": _random_bytes,
    "/dev/urandom": _random_bytes,
    "/dev/zero": bytes,
}


def normalize(path: str) -> str:
    """The absolute path without ``.`` and ``..``."""
    if path[:1] == "/" != path[-1] and "/." not in path and "//" not in path and "\0" not in path:
        return path
    clean = posixpath.normpath("/" + path)
    return "/" + clean.lstrip("/")


class DirectoryCopy(Protocol):
    """A volume's files as a real folder."""

    @property
    def path(self) -> Path: ...

    def update(self) -> None:
        """The files were replaced."""

    def remove(self) -> None:
        """Release the volume, which is no longer in use."""


class MemoryFiles:
    """The files of a container: those of its image and volumes, and those it writes.

    The content of ``generated`` files, as in /proc, is computed at every read; they are read-only.
    A volume is a separate MemoryFiles that is mounted into containers.
    """

    # Permissions, which are shown, and count for real programs only: those of all files, and those
    # that some have of their own.  Of a volume: whether it comes from the API server, where real
    # programs may not write; whether it is a tmpfs; and its copy for them.
    mode = 0o644
    directory_mode = 0o755
    is_from_api = False
    is_tmpfs = False
    # The size of a tmpfs in bytes; 0 if only the general limits apply.
    capacity = 0
    # The user and group that make files through it, and the group of all files of a volume.
    user = (0, 0)
    group = 0
    # What a volume is for real programs: this path of the machine, if the cluster's user allows it.
    host_path = ""
    copy: DirectoryCopy | None = None

    def __init__(
        self,
        clock: Callable[[], float],
        *,
        files: Mapping[str, tuple[bytes, float]] | None = None,
        generated: Mapping[str, Callable[[], bytes]] | None = None,
        directories: Iterable[str] = (),
        limit: int = MEMORY_FILES_LIMIT_BYTES,
        disk: Path | None = None,
        disk_limit: int = DISK_FILES_LIMIT_BYTES,
        writable: Iterable[str] | None = None,
    ) -> None:
        """``clock`` returns Unix seconds; ``files`` maps a path to its content and mtime.

        Large files are kept in the directory ``disk``; without one, all are in memory.  With
        ``writable`` the file system is read-only but for these paths, what is below them, and
        mounts.
        """
        self._writable = None if writable is None else tuple(writable)
        self._clock = clock
        self._disk = disk
        self._disk_limit = disk_limit
        self.modes: dict[str, int] = {}
        self.owners: dict[str, tuple[int, int]] = {}
        self._files: dict[str, tuple[Content, float]] = dict(files or {})
        self._generated: Mapping[str, Callable[[], bytes]] = dict(generated or {})
        self._directories: dict[str, None] = dict.fromkeys(("/", *directories))
        self._mounts: dict[str, tuple[MemoryFiles, str, bool]] = {}
        self._limit = limit

    def replace_files(self, files: Mapping[str, tuple[bytes, float]]) -> None:
        """Put other files in the place of all; unchanged ones keep their time."""
        known = self._files
        self._files = {
            path: known[path] if path in known and known[path][0] == file[0] else file
            for path, file in files.items()
        }
        if self.copy is not None:
            self.copy.update()

    def snapshot(self) -> MemoryFiles:
        """Return a copy of a read-only volume that ``replace_files`` does not affect."""
        snapshot = copy.copy(self)
        snapshot._files, snapshot.copy = dict(self._files), None
        return snapshot

    def clear(self) -> None:
        """Free the space of the files, which will not be used again."""
        self._files.clear()
        if self.copy is not None:
            self.copy.remove()

    def mount(
        self, path: str, volume: MemoryFiles, *, sub_path: str = "", read_only: bool = False
    ) -> None:
        """Mount ``volume``, or its directory ``sub_path``, at ``path``."""
        self._mounts[normalize(path)] = (volume, normalize(sub_path), read_only)

    def make_mounted(self) -> None:
        """Make the directories in volumes that are mounted, unless there is something.

        Any user who may write to the volume may write there.
        """
        for volume, path, _ in self._mounts.values():
            made = ""
            for part in () if volume.is_from_api else filter(None, path.split("/")):
                made += f"/{part}"
                if not volume.exists(made):
                    volume.make_dir(made)
                    volume.set_mode(made, volume.mode_of("/"))

    def mounts(self) -> list[tuple[str, MemoryFiles, str, bool]]:
        """What is mounted: where, the volume, the path in it, and whether it is read-only."""
        return [(path, *mount) for path, mount in self._mounts.items()]

    def _find(self, path: str) -> tuple[MemoryFiles, str, bool]:
        """The mounted file system of a path, the path in it, and whether it is read-only."""
        name = normalize(path)
        best = ""
        for each in self._mounts:
            if name.startswith(each) and name[len(each) : len(each) + 1] in ("", "/"):
                best = max(best, each)
        if not best:
            return self._opened(), name, self._is_protected(name)
        volume, base, read_only = self._mounts[best]
        return volume._opened(), normalize(f"{base}/{name[len(best) :]}"), read_only

    def _opened(self) -> MemoryFiles:
        """These files, on demand."""
        return self

    def _is_protected(self, name: str) -> bool:
        return self._writable is not None and not any(
            name == each or name.startswith(each + "/") for each in self._writable
        )

    def is_read_only(self, path: str) -> bool:
        """Whether writing there fails with EROFS."""
        return self._find(path)[2]

    def read(self, path: str) -> bytes:
        """The file's content; OSError EFBIG if that is more than MAX_WHOLE_BYTES."""
        data = self.read_part(path, 0, MAX_WHOLE_BYTES + 1)
        if len(data) > MAX_WHOLE_BYTES:
            raise linux.error(linux.EFBIG, path=path)
        return data

    def read_part(self, path: str, offset: int, size: int) -> bytes:
        """At most ``size`` bytes from ``offset`` on; fewer only at the file's end."""
        if (device := DEVICES.get(normalize(path))) is not None:
            return device(size)
        content = self._content(path)
        if isinstance(content, LargeFile):
            return content.read(offset, size)
        return bytes(content[offset : offset + size])

    def memory(self) -> int:
        """Bytes of files that are held in memory, without mounted volumes."""
        kept = (content for content, _ in self._files.values())
        return sum(len(content) for content in kept if not isinstance(content, LargeFile))

    def total_size(self) -> int:
        """Bytes of all files, in memory and on disk, without mounted volumes."""
        return sum(len(content) for content, _ in self._files.values())

    def size(self, path: str) -> int:
        """The file's size."""
        return 0 if normalize(path) in DEVICES else len(self._content(path))

    def _content(self, path: str) -> Content:
        files, name, _ = self._find(path)
        if name in files._generated:
            return files._generated[name]()
        if name in files._files:
            return files._files[name][0]
        raise linux.error(linux.EISDIR if files._is_dir(name) else linux.ENOENT, path=path)

    def write(self, path: str, data: bytes, *, append: bool = False) -> None:
        """Replace or extend a file; its directory must exist."""
        if normalize(path) in DEVICES:
            return
        files, name, read_only = self._find(path)
        if files._is_dir(name):
            raise linux.error(linux.EISDIR, path=path)
        if name in files._generated:
            raise linux.error(linux.EACCES, path=path)
        # A volume may be a single file.
        if name != "/" and not files._is_dir(posixpath.dirname(name)):
            raise linux.error(linux.ENOENT, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        before = files._files.get(name, (b"", 0.0))[0] if append else b""
        if name not in files._files:
            self._own(files, name)
        try:
            files._files[name] = (files._joined(name, before, data), self._clock())
            files._on_write(name, data, append=append)
        except OSError as error:
            raise linux.error(linux.errno_of(error) or linux.EIO, path=path) from None

    def _joined(self, name: str, before: Content, data: bytes) -> Content:
        """A file's new content; OSError ENOSPC if there is no room for it."""
        size = len(before) + len(data)
        to_disk = self._disk is not None and size > LARGE_FILE_BYTES
        used = sum(
            len(each)
            for other, (each, _) in self._files.items()
            if other != name and isinstance(each, LargeFile) == to_disk
        )
        if used + size > (self._disk_limit if to_disk else self._limit):
            raise linux.error(linux.ENOSPC, path=name)
        if self.capacity:
            replaced = len(self._files[name][0]) if name in self._files else 0
            if self.total_size() - replaced + size > self.capacity:
                raise linux.error(linux.ENOSPC, path=name)
        if isinstance(before, LargeFile):
            before.append(data)
            return before
        if self._disk is not None and to_disk:
            return LargeFile(self._disk, before + data)
        if not before:
            return data
        # A bytearray grows in place: programs write large files in thousands of pieces.
        grown = before if isinstance(before, bytearray) else bytearray(before)
        grown += data
        return grown

    def remove(self, path: str) -> None:
        """Unlink a file."""
        files, name, read_only = self._find(path)
        if files._is_dir(name):
            raise linux.error(linux.EISDIR, path=path)
        if name not in files._files:
            raise linux.error(linux.ENOENT, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        del files._files[name]
        files.modes.pop(name, None)
        files.owners.pop(name, None)
        files._on_remove(name)
        # A directory stays when its last file goes.
        files._directories[posixpath.dirname(name)] = None

    def make_dir(self, path: str) -> None:
        """Make a directory; its parent must exist."""
        if self.exists(path):
            raise linux.error(linux.EEXIST, path=path)
        files, name, read_only = self._find(path)
        if not files._is_dir(posixpath.dirname(name)):
            raise linux.error(linux.ENOENT, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        files._directories[name] = None
        self._own(files, name)
        files._on_make_dir(name)

    def remove_dir(self, path: str) -> None:
        """Remove an empty directory."""
        files, name, read_only = self._find(path)
        if self.listdir(path):
            raise linux.error(linux.ENOTEMPTY, path=path)
        if normalize(path) in ("/", *self._mounts):
            raise linux.error(linux.EBUSY, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        del files._directories[name]
        files.modes.pop(name, None)
        files.owners.pop(name, None)
        files._on_remove_dir(name)
        files._directories[posixpath.dirname(name)] = None

    # Called on the file system that a path belongs to, after each change.

    def _on_write(self, name: str, data: bytes, *, append: bool) -> None: ...
    def _on_set_mtime(self, name: str, mtime: float) -> None: ...
    def _on_remove(self, name: str) -> None: ...
    def _on_make_dir(self, name: str) -> None: ...
    def _on_remove_dir(self, name: str) -> None: ...

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        files, name, _ = self._find(path)
        if not self.is_dir(path):
            raise linux.error(linux.ENOTDIR if self.exists(path) else linux.ENOENT, path=path)
        found = files._below(name)
        if files is self:
            prefix = name.rstrip("/") + "/"
            mounted = (each for each in self._mounts if each.startswith(prefix))
            found |= {each[len(prefix) :].partition("/")[0] for each in mounted}
        return sorted(found - {""})

    def _below(self, name: str) -> set[str]:
        prefix = name.rstrip("/") + "/"
        return {
            each[len(prefix) :].partition("/")[0]
            for table in (self._files, self._generated, self._directories)
            for each in table
            if each.startswith(prefix)
        }

    def _is_dir(self, name: str) -> bool:
        if name in self._directories:
            return True
        prefix = name.rstrip("/") + "/"
        return any(
            each.startswith(prefix)
            for table in (self._files, self._generated, self._directories, self._mounts)
            for each in table
        )

    def is_dir(self, path: str) -> bool:
        """True for a directory, also if it exists only because of a file below it."""
        files, name, _ = self._find(path)
        return files._is_dir(name)

    def exists(self, path: str) -> bool:
        """True for a file or directory."""
        files, name, _ = self._find(path)
        if name in DEVICES:
            return True
        return name in files._files or name in files._generated or files._is_dir(name)

    def mode_of(self, path: str) -> int:
        """The permissions; no emulated program minds them."""
        files, name, _ = self._find(path)
        if not files._is_dir(name):
            return files.modes.get(name, files.mode)
        return files.modes.get(name, files.directory_mode if name == "/" else 0o755)

    def set_mode(self, path: str, mode: int) -> None:
        """Change the permissions of a file or directory."""
        files, name, read_only = self._find(path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        files.modes[name] = mode

    def _own(self, files: MemoryFiles, name: str) -> None:
        """Note who makes a file."""
        owner = (self.user[0], files.group or self.user[1])
        if owner != (0, files.group):
            files.owners[name] = owner

    def owner_of(self, path: str) -> tuple[int, int]:
        """The numbers of its user and group, which are shown only."""
        files, name, _ = self._find(path)
        return files.owners.get(name, (0, files.group))

    def set_owner(self, path: str, owner: tuple[int, int]) -> None:
        """Give a file or directory to another user and group."""
        files, name, read_only = self._find(path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        files.owners[name] = owner

    def is_mount(self, path: str) -> bool:
        """Whether a volume is mounted there."""
        return normalize(path) in self._mounts

    def on_tmpfs(self, path: str) -> bool:
        """Whether it belongs to a volume in memory."""
        return self._find(path)[0].is_tmpfs

    def set_mtime(self, path: str, mtime: float) -> None:
        """Change the modification time of a regular file; others have none."""
        files, name, read_only = self._find(path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        if name in files._files:
            files._files[name] = (files._files[name][0], mtime)
            files._on_set_mtime(name, mtime)

    def mtime(self, path: str) -> float:
        """Unix seconds of the last change; now for generated files and directories."""
        files, name, _ = self._find(path)
        if name in files._files:
            return files._files[name][1]
        if self.exists(path):
            return self._clock()
        raise linux.error(linux.ENOENT, path=path)
