"""The files of a node, in a directory of the host; see ``files.py``."""

from __future__ import annotations

import contextlib
import os
import posixpath
import stat
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.permissions import (
    DEFAULT_UMASK,
    EXECUTE,
    ROOT,
    Permissions,
    after_chown,
    directory,
    executable_if_script,
)
from podwire.emulator.userland.shell.files import DEVICES, MAX_WHOLE_BYTES, normalize
from podwire.emulator.userland.shell.stored_permissions import FILE_NAME, StoredPermissions

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from pathlib import Path

    from podwire.emulator.base.clock import Clock

# As in ext4, whatever the host's file system is.
DIRECTORY_BYTES: Final = 4096
# When this process started, less a margin because file systems round their times down.
_HOST_STARTED_AT: Final = time.time() - 2


@contextlib.contextmanager
def _errors_at(path: str) -> Iterator[None]:
    """Make the host's errors name the path on the node instead of the one on the host."""
    try:
        yield
    except OSError as error:
        raise linux.error(linux.errno_of(error) or linux.EIO, path=path) from None


class DiskFiles:
    """The files of a node: a directory of the host is its root; generated files come on top."""

    def __init__(
        self,
        root: Path,
        *,
        generated: Mapping[str, Callable[[], bytes]] | None = None,
        on_write: Callable[[str, bytes], bool] | None = None,
        virtual_clock: Clock | None = None,
    ) -> None:
        """``on_write(path, data)`` handles writes to generated files; False rejects them.

        With a ``virtual_clock``, files have its times instead of the host's.
        """
        self._virtual_clock = virtual_clock
        self._root = root
        self._resolved_root = root.resolve()
        # The truth value of a lazy mapping, such as /proc/sys, would list all of its files.
        self._generated: Mapping[str, Callable[[], bytes]] = {} if generated is None else generated
        self._on_write = on_write
        self._permissions = StoredPermissions(root)

    def _path(self, path: str) -> Path:
        name = normalize(path)
        # /var/run is /run, unless a release before 0.6.0 has stored a separate directory.
        if f"{name}/".startswith("/var/run/") and not (self._root / "var/run").is_dir():
            name = name.removeprefix("/var")
        target = self._root / name.lstrip("/")
        # A symbolic link must not lead out of the root.
        if not target.resolve().is_relative_to(self._resolved_root):
            raise linux.error(linux.EACCES, path=path)
        return target

    def is_read_only(self, path: str) -> bool:
        """Never."""
        return False

    def read(self, path: str) -> bytes:
        """The file's content; OSError EFBIG if that is more than MAX_WHOLE_BYTES."""
        data = self.read_part(path, 0, MAX_WHOLE_BYTES + 1)
        if len(data) > MAX_WHOLE_BYTES:
            raise linux.error(linux.EFBIG, path=path)
        return data

    def read_part(self, path: str, offset: int, size: int) -> bytes:
        """At most ``size`` bytes from ``offset`` on; fewer only at the file's end."""
        name = normalize(path)
        if name in self._generated:
            return self._generated[name]()[offset : offset + size]
        if name in DEVICES:
            return DEVICES[name](size)
        with _errors_at(path), self._path(path).open("rb") as file:
            file.seek(offset)
            return file.read(size)

    def size(self, path: str) -> int:
        """The file's size."""
        name = normalize(path)
        if name in self._generated or name in DEVICES:
            return len(self._generated[name]()) if name in self._generated else 0
        with _errors_at(path):
            found = self._path(path).stat()
        return DIRECTORY_BYTES if stat.S_ISDIR(found.st_mode) else found.st_size

    def write(
        self,
        path: str,
        data: bytes,
        *,
        append: bool = False,
        umask: int | None = None,
        is_open: bool = False,
    ) -> None:
        """Replace or extend a file; its directory must exist."""
        name = normalize(path)
        if name in DEVICES:
            return
        if name in self._generated:
            if self._on_write is None:
                raise linux.error(linux.EACCES, path=path)
            if not self._on_write(name, data):
                raise linux.error(linux.EINVAL, path=path)
            return
        with _errors_at(path):
            target = self._path(path)
            is_new = not target.exists()
            with target.open("ab" if append else "wb") as file:
                if is_new:
                    self._own(name, umask, is_dir=False)
                file.write(data)
        self._stamp(path)

    def remove(self, path: str) -> None:
        """Unlink a file."""
        with _errors_at(path):
            self._path(path).unlink()
        self._forget(path)

    def make_dir(self, path: str, *, umask: int | None = None) -> None:
        """Make a directory; its parent must exist."""
        with _errors_at(path):
            self._path(path).mkdir()
            self._own(normalize(path), umask, is_dir=True)
        self._stamp(path)

    def _own(self, name: str, umask: int | None, *, is_dir: bool) -> None:
        """Record the permissions of a new file or directory."""
        parent = self._permissions.get(posixpath.dirname(name), directory())
        umask = DEFAULT_UMASK if umask is None else umask
        self._permissions[name] = ROOT.created(parent, umask, is_dir=is_dir)

    def _stamp(self, path: str) -> None:
        if self._virtual_clock is not None:
            # Whole seconds, because file systems differ in their precision.
            self.set_mtime(path, int(self._virtual_clock.time()))

    def remove_dir(self, path: str) -> None:
        """Remove an empty directory."""
        if normalize(path) == "/":
            raise linux.error(linux.EBUSY, path=path)
        with _errors_at(path):
            self._path(path).rmdir()
        self._forget(path)

    def _forget(self, path: str) -> None:
        """Remove a path's recorded permissions, which a new file of that name must not inherit."""
        self._permissions.pop(normalize(path), None)

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        prefix = normalize(path).rstrip("/") + "/"
        made = {
            name[len(prefix) :].partition("/")[0]
            for name in self._generated
            if name.startswith(prefix)
        }
        try:
            stored = {each.name for each in self._path(path).iterdir()}
            return sorted(made | stored - ({FILE_NAME} if prefix == "/" else set()))
        except OSError as error:
            if made:
                return sorted(made)
            raise linux.error(linux.errno_of(error) or linux.EIO, path=path) from None

    def is_dir(self, path: str) -> bool:
        """True for a directory."""
        prefix = normalize(path).rstrip("/") + "/"
        return self._path(path).is_dir() or any(name.startswith(prefix) for name in self._generated)

    def exists(self, path: str) -> bool:
        """True for a file or directory."""
        name = normalize(path)
        return (
            name in self._generated
            or name in DEVICES
            or self._path(path).exists()
            or (self.is_dir(path))
        )

    def _permissions_of(self, path: str) -> Permissions:
        name = normalize(path)
        if (recorded := self._permissions.get(name)) is not None:
            return recorded
        if self.is_dir(path):
            return directory(0o1777 if name == "/tmp" else 0o755)
        beginning = self.read_part(path, 0, 2) if self._path(path).is_file() else b""
        return Permissions(executable_if_script(0o644, beginning))

    def check_access(self, path: str, wanted: int = 0) -> None:
        """Raise OSError unless a path exists, and root has the ``wanted`` permissions."""
        if not self.exists(path):
            raise linux.error(linux.ENOENT, path=path)
        if wanted & EXECUTE and not ROOT.may(wanted, self._permissions_of(path)):
            raise linux.error(linux.EACCES, path=path)

    def for_rename(self, source: str, target: str) -> DiskFiles:
        """Return these files: root may rename everything."""
        return self

    def mode_of(self, path: str) -> int:
        """The permission bits."""
        return self._permissions_of(path).mode

    def set_mode(self, path: str, mode: int) -> None:
        """Change the permissions; those of the host's file stay."""
        with _errors_at(path):
            self._permissions[normalize(path)] = self._permissions_of(path)._replace(mode=mode)

    def owner_of(self, path: str) -> tuple[int, int]:
        """The numbers of its user and group."""
        recorded = self._permissions.get(normalize(path))
        return (0, 0) if recorded is None else (ROOT.view_of(recorded).uid, recorded.gid)

    def set_owner(self, path: str, owner: tuple[int, int]) -> None:
        """Give it to another user and group."""
        with _errors_at(path):
            self._permissions[normalize(path)] = after_chown(self._permissions_of(path), *owner)

    def is_mount(self, path: str) -> bool:
        """Never."""
        return False

    def on_tmpfs(self, path: str) -> bool:
        """Never."""
        return False

    def set_mtime(self, path: str, mtime: float) -> None:
        """Change the modification time; generated files and devices have none."""
        if normalize(path) in self._generated or normalize(path) in DEVICES:
            return
        with _errors_at(path):
            os.utime(self._path(path), (mtime, mtime))

    def mtime(self, path: str) -> float:
        """Unix seconds of the last change; 0 for what is generated."""
        name = normalize(path)
        if name in self._generated or (not self._path(path).exists() and self.is_dir(path)):
            return 0.0
        with _errors_at(path):
            mtime = self._path(path).stat().st_mtime
        clock = self._virtual_clock
        if clock is not None and _HOST_STARTED_AT <= mtime <= time.time():
            # Podwire wrote the file directly, so it has the host's time; use the clock's start.
            return clock.time() - clock.monotonic()
        return mtime
