"""The files of a node, in a directory of the host; see ``files.py``."""

from __future__ import annotations

import contextlib
import os
import stat
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.files import DEVICES, MAX_WHOLE_BYTES, normalize

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from pathlib import Path

    from podwire.emulator.base.clock import Clock

# As in ext4, whatever the host's file system is.
DIRECTORY_BYTES: Final = 4096
# File systems round their times down.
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
        # The truth value of a lazy mapping, such as /proc/sys, would list all of its files.
        self._generated: Mapping[str, Callable[[], bytes]] = {} if generated is None else generated
        self._on_write = on_write
        self._modes: dict[str, int] = {}
        self._owners: dict[str, tuple[int, int]] = {}

    def _path(self, path: str) -> Path:
        name = normalize(path)
        # /var/run is /run, unless a release before 0.6.0 has stored a separate directory.
        if f"{name}/".startswith("/var/run/") and not (self._root / "var/run").is_dir():
            name = name.removeprefix("/var")
        target = self._root / name.lstrip("/")
        # A symbolic link must not lead out of the root.
        if not target.resolve().is_relative_to(self._root.resolve()):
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

    def write(self, path: str, data: bytes, *, append: bool = False) -> None:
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
        with _errors_at(path), self._path(path).open("ab" if append else "wb") as file:
            file.write(data)
        self._stamp(path)

    def remove(self, path: str) -> None:
        """Unlink a file."""
        with _errors_at(path):
            self._path(path).unlink()
        self._forget(path)

    def make_dir(self, path: str) -> None:
        """Make a directory; its parent must exist."""
        with _errors_at(path):
            self._path(path).mkdir()
        self._stamp(path)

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
        """The next file of that name is a new one."""
        self._modes.pop(normalize(path), None)
        self._owners.pop(normalize(path), None)

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        prefix = normalize(path).rstrip("/") + "/"
        made = {
            name[len(prefix) :].partition("/")[0]
            for name in self._generated
            if name.startswith(prefix)
        }
        try:
            return sorted(made | {each.name for each in self._path(path).iterdir()})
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

    def mode_of(self, path: str) -> int:
        """The permissions; no emulated program minds them."""
        return self._modes.get(normalize(path), 0o755 if self.is_dir(path) else 0o644)

    def set_mode(self, path: str, mode: int) -> None:
        """Change the permissions, as long as the node runs; those of the host's file stay."""
        self._modes[normalize(path)] = mode

    def owner_of(self, path: str) -> tuple[int, int]:
        """Root, or who has got it since the node started."""
        return self._owners.get(normalize(path), (0, 0))

    def set_owner(self, path: str, owner: tuple[int, int]) -> None:
        """Give it to another user and group, as long as the node runs."""
        self._owners[normalize(path)] = owner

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
            # The host has dated it, because Podwire itself wrote it.
            return clock.time() - clock.monotonic()
        return mtime
