"""File systems of pods: in memory, but for large files; those of nodes are in ``disk_files.py``.

Both take absolute paths and raise the errors of a real file system.  There are no symbolic links.
A container's file system checks each operation against the permissions of its ``user``.
"""

from __future__ import annotations

import asyncio
import copy
import os
import posixpath
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.base import linux
from podwire.emulator.userland.permissions import (
    DEFAULT_UMASK,
    EXECUTE,
    READ,
    ROOT,
    UNKNOWN_OWNER,
    WRITE,
    Identity,
    Permissions,
    after_chown,
    executable_if_script,
)
from podwire.emulator.userland.shell.large_files import LARGE_FILE_BYTES, LargeFile
from podwire.emulator.userland.shell.path_tables import FileTable, PathTable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, MutableMapping
    from pathlib import Path

    from podwire.emulator.userland.shell.path_tables import Content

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

    # The modes of files, of the top directory and of other directories, and the group of all,
    # unless they have an entry in ``permissions``.
    mode = 0o644
    directory_mode = 0o755
    subdirectory_mode = 0o755
    group = 0
    # The owners of the top directory and of everything else, likewise.
    directory_owner = 0
    owner = 0
    # Whether this view moves files, whose owners must then stay unknown.
    _is_renaming = False
    # Of a volume: whether it comes from the API server, where real programs may not write, and
    # whether it is a tmpfs.
    is_from_api = False
    is_tmpfs = False
    # The size of a tmpfs in bytes; 0 if only the general limits apply.
    capacity = 0
    # The umask of programs that are not commands of the shell.
    umask = DEFAULT_UMASK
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
        user: Identity = ROOT,
    ) -> None:
        """``clock`` returns Unix seconds; ``files`` maps a path to its content and mtime.

        Large files are kept in the directory ``disk``; without one, all are in memory.  With
        ``writable`` the file system is read-only but for these paths, what is below them, and
        mounts.  ``user`` performs all operations, also those in mounted volumes.
        """
        self.user = user
        # False for root with its usual capabilities, whose operations skip the permission checks.
        self._is_restricted = user.is_restricted
        self._writable = None if writable is None else tuple(writable)
        self._clock = clock
        self._disk = disk
        self._disk_limit = disk_limit
        self.permissions: MutableMapping[str, Permissions] = {}
        self._files = FileTable(files)
        self._generated: Mapping[str, Callable[[], bytes]] = dict(generated or {})
        self._directories = PathTable[None](dict.fromkeys(("/", *directories)))
        # By mount point: the volume, the path in it, and whether it is read-only.
        self._mounts: dict[str, tuple[MemoryFiles, str, bool]] = {}
        self._limit = limit

    def replace_files(self, files: Mapping[str, tuple[bytes, float]]) -> None:
        """Put other files in the place of all; unchanged ones keep their time."""
        known = self._files
        self._files = FileTable()
        for path, file in files.items():
            self._files[path] = known[path] if path in known and known[path][0] == file[0] else file
        if self.copy is not None and self._files != known:
            self.copy.update()

    def snapshot(self) -> MemoryFiles:
        """Return a copy of a read-only volume that ``replace_files`` does not affect."""
        snapshot = copy.copy(self)
        snapshot._files, snapshot.copy = FileTable(self._files), None
        return snapshot

    def as_user(self, user: Identity) -> MemoryFiles:
        """Return a container's files as another user sees them."""
        if user == self.user:
            return self
        view = copy.copy(self)
        view.user, view._is_restricted = user, user.is_restricted
        return view

    def shows(self, other: object) -> bool:
        """Return whether ``other`` is these files, as any user sees them."""
        return isinstance(other, MemoryFiles) and other._files is self._files

    def open_unrecorded(self) -> None:
        """Give all users the owner's rights to the files that have no recorded permissions."""
        self.mode = self.directory_mode = self.subdirectory_mode = 0o777
        self.owner = self.directory_owner = UNKNOWN_OWNER

    def share_with(self, gid: int, *, only_on_mismatch: bool = False) -> None:
        """Apply ``fsGroup`` to a volume; optionally not if its top directory has that group."""
        top = self._permissions("/", is_dir=True)
        is_writable = not self.is_from_api
        if only_on_mismatch and is_writable and top == top.shared_with(gid, is_writable=True):
            return

        def shared(mode: int, *, is_dir: bool) -> int:
            return Permissions(mode, is_dir=is_dir).shared_with(gid, is_writable=is_writable).mode

        self.group, self.mode = gid, shared(self.mode, is_dir=False)
        self.directory_mode = shared(self.directory_mode, is_dir=True)
        self.subdirectory_mode = shared(self.subdirectory_mode, is_dir=True)
        for name, permissions in list(self.permissions.items()):
            self.permissions[name] = permissions.shared_with(gid, is_writable=is_writable)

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
        """Return this file system; ``KeptFiles`` first loads its files from the disk."""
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
        if self._is_restricted:
            self.check_access(path, READ)
        content = self._content(path)
        if isinstance(content, LargeFile):
            return content.read(offset, size)
        return bytes(content[offset : offset + size])

    def memory(self) -> int:
        """Bytes of files that are held in memory, without mounted volumes."""
        return self._files.in_memory

    def total_size(self) -> int:
        """Bytes of all files, in memory and on disk, without mounted volumes."""
        return self._files.in_memory + self._files.on_disk

    def size(self, path: str) -> int:
        """The file's size."""
        if self._is_restricted:
            self._check_search(path)
        return 0 if normalize(path) in DEVICES else len(self._content(path))

    def _content(self, path: str) -> Content:
        files, name, _ = self._find(path)
        if name in files._generated:
            return files._generated[name]()
        if name in files._files:
            return files._files[name][0]
        raise linux.error(linux.EISDIR if files._is_dir(name) else linux.ENOENT, path=path)

    def write(
        self,
        path: str,
        data: bytes,
        *,
        append: bool = False,
        umask: int | None = None,
        is_open: bool = False,
    ) -> None:
        """Replace or extend a file; its directory must exist.

        The permissions of a file that ``is_open`` were checked before.
        """
        if normalize(path) in DEVICES:
            return
        if self._is_restricted and not is_open:
            self._check_search(path)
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
        is_new = name not in files._files
        if self._is_restricted and (is_new or not is_open):
            target = posixpath.dirname(name) if is_new else name
            self._require(WRITE, files._permissions(target, is_dir=is_new), path)
        try:
            files._files[name] = (files._joined(name, before, data), self._clock())
            files._on_write(name, data, append=append)
            if is_new:
                self._own(files, name, umask, is_dir=False)
        except OSError as error:
            raise linux.error(linux.errno_of(error) or linux.EIO, path=path) from None

    def _joined(self, name: str, before: Content, data: bytes) -> Content:
        """A file's new content; OSError ENOSPC if there is no room for it."""
        size = len(before) + len(data)
        to_disk = self._disk is not None and size > LARGE_FILE_BYTES
        replaced = self._files[name][0] if name in self._files else b""
        used = self._files.on_disk if to_disk else self._files.in_memory
        if isinstance(replaced, LargeFile) == to_disk:
            used -= len(replaced)
        if used + size > (self._disk_limit if to_disk else self._limit):
            raise linux.error(linux.ENOSPC, path=name)
        if self.capacity and self.total_size() - len(replaced) + size > self.capacity:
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
        if self._is_restricted:
            self._check_search(path)
        files, name, read_only = self._find(path)
        if files._is_dir(name):
            raise linux.error(linux.EISDIR, path=path)
        if name not in files._files:
            raise linux.error(linux.ENOENT, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        if self._is_restricted:
            self._check_entry(path)
        del files._files[name]
        files._on_remove(name)
        files.permissions.pop(name, None)
        # A directory stays when its last file goes.
        files._directories[posixpath.dirname(name)] = None

    def make_dir(self, path: str, *, umask: int | None = None) -> None:
        """Make a directory; its parent must exist."""
        if self._is_restricted:
            self._check_search(path)
        if self.exists(path):
            raise linux.error(linux.EEXIST, path=path)
        files, name, read_only = self._find(path)
        if not files._is_dir(posixpath.dirname(name)):
            raise linux.error(linux.ENOENT, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        if self._is_restricted:
            self._check_entry(path)
        files._directories[name] = None
        files._on_make_dir(name)
        self._own(files, name, umask, is_dir=True)

    def remove_dir(self, path: str) -> None:
        """Remove an empty directory."""
        files, name, read_only = self._find(path)
        if self._is_restricted and not read_only:
            self._check_search(path)
            if self.exists(path):
                self._check_entry(path)
        if self._names(path):
            raise linux.error(linux.ENOTEMPTY, path=path)
        if normalize(path) in ("/", *self._mounts):
            raise linux.error(linux.EBUSY, path=path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        del files._directories[name]
        files._on_remove_dir(name)
        files.permissions.pop(name, None)
        files._directories[posixpath.dirname(name)] = None

    # Called on the file system that a path belongs to, after each change.

    def _on_write(self, name: str, data: bytes, *, append: bool) -> None: ...
    def _on_set_mtime(self, name: str, mtime: float) -> None: ...
    def _on_remove(self, name: str) -> None: ...
    def _on_make_dir(self, name: str) -> None: ...
    def _on_remove_dir(self, name: str) -> None: ...

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        if self._is_restricted:
            self.check_access(path, READ if self.is_dir(path) else 0)
        return self._names(path)

    def _names(self, path: str) -> list[str]:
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
        directories = self._directories
        if name in directories or directories.has_below(name) or self._files.has_below(name):
            return True
        prefix = name.rstrip("/") + "/"
        return any(
            each.startswith(prefix) for table in (self._generated, self._mounts) for each in table
        )

    def is_dir(self, path: str) -> bool:
        """True for a directory, also if it exists only because of a file below it."""
        files, name, _ = self._find(path)
        return files._is_dir(name) and (not self._is_restricted or self._may_search(path))

    def exists(self, path: str) -> bool:
        """True for a file or directory, unless the user may not search a directory above it."""
        if self._is_restricted and not self._may_search(path):
            return False
        files, name, _ = self._find(path)
        if name in DEVICES:
            return True
        return name in files._files or name in files._generated or files._is_dir(name)

    def _permissions(self, name: str, *, is_dir: bool) -> Permissions:
        """Return the permissions of a path in this file system, without mounts."""
        if (recorded := self.permissions.get(name)) is not None:
            return recorded
        if is_dir:
            mode = self.directory_mode if name == "/" else self.subdirectory_mode
        elif self.is_from_api or name not in self._files:
            mode = 0o666 if name in DEVICES else self.mode
        else:
            content = self._files[name][0]
            beginning = content.read(0, 2) if isinstance(content, LargeFile) else bytes(content[:2])
            mode = executable_if_script(self.mode, beginning)
        owner = self.directory_owner if is_dir and name == "/" else self.owner
        return Permissions(mode, owner, self.group, is_dir)

    def permissions_of(self, path: str) -> Permissions:
        """Return the mode and owner of a file or directory; an unknown owner is the user."""
        found = self._permissions_at(path)
        return found if self._is_renaming else self.user.view_of(found)

    def _permissions_at(self, path: str) -> Permissions:
        files, name, _ = self._find(path)
        return files._permissions(name, is_dir=name not in files._files and files._is_dir(name))

    def _may_search(self, path: str) -> bool:
        """Return whether the user may search all directories above a path."""
        files, name, above = self, "", ""
        for part in normalize(path).split("/")[1:]:
            # Everybody may search a directory that has no entry.
            recorded = files.permissions.get(name or "/")
            if recorded is not None and recorded.is_dir and not self.user.may(EXECUTE, recorded):
                return not part
            name, above = f"{name}/{part}", f"{above}/{part}"
            if above in self._mounts:
                files, base, _ = self._mounts[above]
                name = base.rstrip("/")
        return True

    def _check_search(self, path: str) -> None:
        if not self._may_search(path):
            raise linux.error(linux.EACCES, path=path)

    def _require(self, wanted: int, permissions: Permissions, path: str) -> None:
        if not self.user.may(wanted, permissions):
            raise linux.error(linux.EACCES, path=path)

    def _check_entry(self, path: str) -> None:
        """Raise OSError unless the user may add a name to its directory, or remove it."""
        self._check_search(path)
        parent = self.permissions_of(posixpath.dirname(normalize(path)))
        self._require(WRITE | EXECUTE, parent, path)
        if self.exists(path) and not self.user.may_unlink(self.permissions_of(path), parent):
            raise linux.error(linux.EPERM, path=path)

    def check_access(self, path: str, wanted: int = 0) -> None:
        """Raise OSError unless a path exists, and the user has the ``wanted`` permissions."""
        if self._is_restricted:
            self._check_search(path)
        files, name, read_only = self._find(path)
        is_dir = name not in files._files and files._is_dir(name)
        if not (is_dir or name in files._files or name in files._generated or name in DEVICES):
            raise linux.error(linux.ENOENT, path=path)
        if wanted & WRITE and read_only:
            raise linux.error(linux.EROFS, path=path)
        if wanted:
            self._require(wanted, files._permissions(name, is_dir=is_dir), path)

    def for_rename(self, source: str, target: str) -> MemoryFiles | None:
        """Check a rename, and return the view in which to move the files; None across mounts.

        A rename needs no permission for the content, and keeps all modes and owners.
        """
        if self._find(source)[0] is not self._find(target)[0]:
            return None
        self.check_access(source)
        self.check_access(posixpath.dirname(normalize(target)))
        if self.is_read_only(source) or self.is_read_only(target):
            raise linux.error(linux.EROFS, path=source)
        self._check_entry(source)
        self._check_entry(target)
        parents = {posixpath.dirname(normalize(each)) for each in (source, target)}
        if len(parents) > 1 and self.is_dir(source):
            self.check_access(source, WRITE)  # its entry ".." changes
        view = copy.copy(self.as_user(ROOT))
        view._is_renaming = True
        return view

    def _own(self, files: MemoryFiles, name: str, umask: int | None, *, is_dir: bool) -> None:
        """Record the permissions of a new file or directory."""
        parent = files._permissions(posixpath.dirname(name), is_dir=True)
        umask = self.umask if umask is None else umask
        files.permissions[name] = self.user.created(parent, umask, is_dir=is_dir)

    def _owned(self, path: str) -> tuple[MemoryFiles, str]:
        """Find a file whose attributes the user wants to change; raises OSError if it may not."""
        files, name, read_only = self._find(path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        if self._is_restricted:
            self.check_access(path)
            if not self.user.owns(self.permissions_of(path)):
                raise linux.error(linux.EPERM, path=path)
        return files, name

    def mode_of(self, path: str) -> int:
        """The permission bits."""
        return self.permissions_of(path).mode

    def set_mode(self, path: str, mode: int) -> None:
        """Change the permissions of a file or directory."""
        files, name = self._owned(path)
        # Root changes the files of other users, so its chmod does not reveal an unknown owner.
        before = self.permissions_of(path) if self.user.uid else self._permissions_at(path)
        files.permissions[name] = self.user.after_chmod(before, mode)

    def owner_of(self, path: str) -> tuple[int, int]:
        """The numbers of its user and group."""
        permissions = self.permissions_of(path)
        return permissions.uid, permissions.gid

    def set_owner(self, path: str, owner: tuple[int, int]) -> None:
        """Give a file or directory to another user and group."""
        files, name, read_only = self._find(path)
        if read_only:
            raise linux.error(linux.EROFS, path=path)
        self.check_access(path)
        before = self.permissions_of(path)
        if not self.user.may_give(before, *owner):
            raise linux.error(linux.EPERM, path=path)
        files.permissions[name] = after_chown(before, *owner)

    def is_mount(self, path: str) -> bool:
        """Whether a volume is mounted there."""
        return normalize(path) in self._mounts

    def on_tmpfs(self, path: str) -> bool:
        """Whether it belongs to a volume in memory."""
        return self._find(path)[0].is_tmpfs

    def set_mtime(self, path: str, mtime: float) -> None:
        """Change the modification time of a regular file; others have none."""
        files, name = self._owned(path)
        if name in files._files:
            files._files[name] = (files._files[name][0], mtime)
            files._on_set_mtime(name, mtime)

    def mtime(self, path: str) -> float:
        """Unix seconds of the last change; now for generated files and directories."""
        if self._is_restricted:
            self._check_search(path)
        files, name, _ = self._find(path)
        if name in files._files:
            return files._files[name][1]
        if self.exists(path):
            return self._clock()
        raise linux.error(linux.ENOENT, path=path)
