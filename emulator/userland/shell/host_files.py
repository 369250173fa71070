"""A hostPath volume: a live view of a node's directory or file, shared with its pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import (
    DISK_FILES_LIMIT_BYTES,
    MemoryFiles,
    normalize,
)
from podwire.emulator.userland.shell.large_files import LargeFile
from podwire.emulator.userland.shell.path_tables import FileTable, PathTable
from podwire.emulator.userland.shell.stored_permissions import StoredPermissions

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from podwire.emulator.userland.shell.path_tables import Content

# What every Linux node has, also if nothing has needed it here yet.
_ALWAYS_THERE: Final = (
    "/", "/boot", "/dev", "/etc", "/home", "/lib", "/opt", "/proc", "/root", "/run", "/srv", "/sys",
    "/tmp", "/usr", "/var", "/etc/kubernetes", "/etc/ssl/certs", "/lib/modules", "/sys/fs/bpf",
    "/sys/fs/cgroup", "/usr/share/ca-certificates", "/var/lib", "/var/lib/kubelet", "/var/log",
    "/var/log/containers", "/var/log/pods", "/var/run",
)  # fmt: skip
# The directories in which the node itself creates files.
_SYSTEM: Final = ("/etc/", "/opt/cni/", "/root/", "/run/", "/var/lib/kubelet/", "/var/run/")
# The modes of those among ``_ALWAYS_THERE`` whose files are all written by users.
_FOR_USERS: Final = {"/home": 0o755, "/srv": 0o755, "/tmp": 0o1777}
_KINDS: Final = {"Directory": "directory", "File": "file"}


class HostPathError(Exception):
    """The node has no such file or directory; the text is the kubelet's."""


def make_host_path(root: Path, path: str, kind: str) -> None:
    """Check or make what a hostPath of a type names below the node's ``root``; HostPathError.

    Sockets and devices are not looked for: emulated nodes have none.
    """
    files, name = DiskFiles(root), normalize(path)
    is_file = kind in ("File", "FileOrCreate")
    if kind in _KINDS and name not in _ALWAYS_THERE:
        found = files.exists(name) and files.is_dir(name) != is_file
        if not found:
            raise HostPathError(f"hostPath type check failed: {path} is not a {_KINDS[kind]}")
    if files.exists(name):
        return
    *parents, last = name.strip("/").split("/")
    made = ""
    for part in parents if is_file else (*parents, last):
        made += f"/{part}"
        if not files.exists(made):
            files.make_dir(made)
    if is_file:
        files.write(name, b"")


class HostFiles(MemoryFiles):
    """The files of a hostPath volume; each read and write goes to the node's disk."""

    def __init__(self, clock: Callable[[], float], root: Path, path: str) -> None:
        """``path`` is below ``root``, the node's root."""
        super().__init__(clock)
        self._node = DiskFiles(root)
        self._base = normalize(path)
        self._files = _Table(self)
        self._directories = _Nothing()
        self.permissions = StoredPermissions(root, self._base)
        if self._base in _FOR_USERS:
            self.open_unrecorded()
            self.directory_mode, self.directory_owner = _FOR_USERS[self._base], 0
        elif self._base not in _ALWAYS_THERE and not self._base.startswith(_SYSTEM):
            self.open_unrecorded()

    def at(self, name: str) -> str:
        """The path on the node of what is called ``name`` here."""
        return normalize(f"{self._base}{name}")

    def has_file(self, name: str) -> bool:
        """Whether that is a file."""
        path = self.at(name)
        return self._node.exists(path) and not self._node.is_dir(path)

    def entry(self, name: str) -> tuple[Content, float]:
        """A file's content and mtime."""
        return _NodeFile(self._node, self.at(name)), self._node.mtime(self.at(name))

    def _is_dir(self, name: str) -> bool:
        return self._node.is_dir(self.at(name))

    def _below(self, name: str) -> set[str]:
        return set(self._node.listdir(self.at(name)))

    def _joined(self, name: str, before: Content, data: bytes) -> Content:
        if len(before) + len(data) > DISK_FILES_LIMIT_BYTES:
            raise linux.error(linux.ENOSPC, path=name)
        return b""

    def clear(self) -> None:
        """Do nothing: the files belong to the node."""

    def _on_write(self, name: str, data: bytes, *, append: bool) -> None:
        self._node.write(self.at(name), data, append=append)

    def _on_set_mtime(self, name: str, mtime: float) -> None:
        self._node.set_mtime(self.at(name), mtime)

    def _on_remove(self, name: str) -> None:
        self._node.remove(self.at(name))

    def _on_make_dir(self, name: str) -> None:
        self._node.make_dir(self.at(name))

    def _on_remove_dir(self, name: str) -> None:
        self._node.remove_dir(self.at(name))


class _NodeFile(LargeFile):
    """A file of the node, which is read in parts."""

    __slots__ = ("_files", "_path")

    def __init__(self, files: DiskFiles, path: str) -> None:
        self._files, self._path = files, path

    def __len__(self) -> int:
        return self._files.size(self._path)

    def read(self, offset: int, size: int) -> bytes:
        return self._files.read_part(self._path, offset, size)


class _Nothing(PathTable[None]):
    """A table of directories that stays empty, because the node's disk has them."""

    def __setitem__(self, name: str, value: None) -> None: ...
    def __delitem__(self, name: str) -> None: ...


class _Table(FileTable):
    """The node's files, as if they were a dict."""

    def __init__(self, files: HostFiles) -> None:
        super().__init__()
        self._of = files

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self._of.has_file(name)

    def __getitem__(self, name: str) -> tuple[Content, float]:
        return self._of.entry(name)

    def get(self, name: str, default: object = None) -> object:  # type: ignore[override]
        return self._of.entry(name) if name in self else default

    def __iter__(self) -> Iterator[str]:
        return iter(())

    def __setitem__(self, name: str, value: tuple[Content, float]) -> None: ...
    def __delitem__(self, name: str) -> None: ...
