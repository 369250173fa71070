"""Adds a network namespace's /proc/net, /proc/sys and /sys/class/net, and /dev/fd, to files.

A node also gets /run/netns.
"""

from __future__ import annotations

import copy
import stat
from collections import deque
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.permissions import DEFAULT_UMASK, WRITE
from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import MemoryFiles, normalize
from podwire.emulator.userland.shell.proc_sys import ProcSys, sysctl_name

if TYPE_CHECKING:
    from collections.abc import Callable
    from contextlib import AbstractContextManager

    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.shell.context import Files

_PROC: Final = "/proc/net/"
_PROC_SYS: Final = "/proc/sys/"
_SYS: Final = "/sys/class/net/"
# The same files; on Linux, those above are links to them.
_VIRTUAL: Final = "/sys/devices/virtual/net/"
# Directories above them, which the underlying file system may lack, and what they gain.
_PARENTS: Final = {
    "/proc": ("net", "sys"),
    "/sys": ("class", "devices"),
    "/sys/class": ("net",),
    "/sys/devices": ("virtual",),
    "/sys/devices/virtual": ("net",),
}
# On a node, both names of the directory that has a file for each network namespace.
_NETNS: Final = ("/run/netns/", "/var/run/netns/")
_NODE_PARENTS: Final = {**_PARENTS, "/run": ("netns",), "/var/run": ("netns",)}
# As in bash, process substitutions count down from the first; the shell uses those below 10.
_DESCRIPTORS: Final = range(63, 9, -1)
# The new read-only files that one command can keep writing to; commands have few open at a time.
MAX_OPEN_FILES: Final = 64
# The files whose changes are in the journal.
_RECORDED: Final = ("/etc/hosts", "/etc/resolv.conf", "/run/flannel/subnet.env")
_RECORDED_NAMES: Final = tuple(path.rpartition("/")[2] for path in _RECORDED)


def with_net_files(
    files: Files,
    ns: NetNs,
    clock: Callable[[], float],
    warn: Callable[[str], None] | None,
    may_set_sysctls: bool,
    umask: int = DEFAULT_UMASK,
) -> Files:
    """Return ``files`` as a command in ``ns`` sees them; ``clock`` returns Unix seconds.

    ``warn``, ``may_set_sysctls`` and ``umask`` are those of ``ShellContext``.
    """
    if not isinstance(files, NetFiles):
        files = NetFiles(files, ns, clock, warn, may_set_sysctls)
    elif files.ns is not ns:
        files = NetFiles(files.below, ns, clock, warn, may_set_sysctls)
    if files.umask == umask == DEFAULT_UMASK:
        return files
    view = copy.copy(files)
    view.umask = umask
    view.opened = deque(maxlen=MAX_OPEN_FILES) if umask & stat.S_IWUSR else None
    return view


def with_descriptor_file(files: Files, data: bytes) -> tuple[Files, str]:
    """Return a view of a running command's files with one more in /dev/fd, and its path."""
    assert isinstance(files, NetFiles)
    if len(files.descriptors) == len(_DESCRIPTORS):
        raise UsageError(f"more than {len(_DESCRIPTORS)} process substitutions")
    path = f"/dev/fd/{_DESCRIPTORS[len(files.descriptors)]}"
    view = copy.copy(files)
    view.descriptors = {**files.descriptors, path: data}
    return view, path


def _content(path: str, text: str | None) -> bytes:
    if text is None:
        raise linux.error(linux.EINVAL, path=path)
    return text.encode()


class _SysctlFiles(MemoryFiles):
    """/proc/sys, where only the existing files can be written."""

    def __init__(self, clock: Callable[[], float], sysctls: ProcSys, may_set: bool) -> None:
        super().__init__(clock, writable=())
        self._generated = self._sysctls = sysctls
        self._now = clock
        self._may_set = may_set

    def write(
        self,
        path: str,
        data: bytes,
        *,
        append: bool = False,
        umask: int | None = None,
        is_open: bool = False,
    ) -> None:
        name = normalize(path)
        if name not in self._sysctls:
            raise linux.error(linux.EISDIR if self.is_dir(name) else linux.ENOENT, path=path)
        if not self._may_set:
            raise linux.error(linux.EROFS, path=path)
        from podwire.emulator.userland.shell.changes.recording import recording_sysctl

        # The record shows the equivalent of whichever command has written the file.
        setting = sysctl_name(name.removeprefix(_PROC_SYS))
        command = ("sysctl", "-w", f"{setting}={data.decode('ascii', 'replace').strip()}")
        with recording_sysctl(self._sysctls.ns, command, setting, self._now):
            if not self._sysctls.write(name, data):
                raise linux.error(linux.EINVAL, path=path)

    def check_access(self, path: str, wanted: int = 0) -> None:
        super().check_access(path, wanted if self.is_read_only(path) else wanted & ~WRITE)

    def is_read_only(self, path: str) -> bool:
        return not self._may_set or normalize(path) not in self._sysctls


class NetFiles:
    """A file system with the files of a namespace laid over ``below``."""

    def __init__(
        self,
        below: Files,
        ns: NetNs,
        clock: Callable[[], float],
        warn: Callable[[str], None] | None,
        may_set_sysctls: bool,
    ) -> None:
        self.below = below
        self.ns = ns
        self._is_node = isinstance(below, DiskFiles)
        # The output of process substitutions, by path.
        self.descriptors: dict[str, bytes] = {}
        self.umask = DEFAULT_UMASK
        # If the umask makes new files read-only: those that the command has opened for writing.
        self.opened: deque[str] | None = None
        self._clock = clock
        self._warn = warn
        self._may_set_sysctls = may_set_sysctls

    def _at(self, path: str) -> Files:
        """Return the file system that has a path."""
        name = normalize(path)
        if name in self.descriptors:
            content = {name: (self.descriptors[name], self._clock())}
            return MemoryFiles(self._clock, files=content, writable=())
        if f"{name}/".startswith(_PROC_SYS):
            return _SysctlFiles(self._clock, ProcSys(self.ns, self._warn), self._may_set_sysctls)
        if f"{name}/".startswith((_PROC, _SYS, _VIRTUAL)) or (
            name in _PARENTS and not self.below.is_dir(name)
        ):
            return self._snapshot(name)
        if self._is_node and f"{name}/".startswith(_NETNS):
            return self._namespace_files()
        return self.below

    def _namespace_files(self) -> MemoryFiles:
        """Build a file for each namespace that ``ip netns`` lists; none can be read."""
        _root, *names = self.ns.kernel.netns_names()
        paths = (directory + name for directory in _NETNS for name in names)
        generated = {path: partial(_content, path, None) for path in paths}
        directories = map(normalize, _NETNS)
        files = MemoryFiles(self._clock, generated=generated, directories=directories, writable=())
        files.mode = 0o444
        return files

    def _snapshot(self, name: str) -> MemoryFiles:
        """Build the files around one path: a node may have hundreds of devices."""
        # Imported on first use: most nodes never read these files.
        from podwire.emulator.net.stack.show.proc_net import PROC_NET, device_attributes

        generated: dict[str, Callable[[], bytes]] = {
            _PROC + file: partial(self._render, render) for file, render in PROC_NET.items()
        }
        root = _VIRTUAL if f"{name}/".startswith("/sys/devices/") else _SYS
        device = name.removeprefix(root).partition("/")[0]
        if device in self.ns.devices:
            for file, text in device_attributes(self.ns, device).items():
                generated[f"{root}{device}/{file}"] = partial(_content, name, text)
        directories = [root + each for each in self.ns.devices]
        if device in self.ns.devices and self.ns.devices[device].kind == "bridge":
            directories.append(f"{root}{device}/brif")
        files = MemoryFiles(self._clock, generated=generated, directories=directories, writable=())
        files.mode = 0o444
        return files

    def _render(self, render: Callable[[NetNs], str]) -> bytes:
        return render(self.ns).encode()

    def listdir(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        names = self._at(path).listdir(path)
        added = (_NODE_PARENTS if self._is_node else _PARENTS).get(normalize(path))
        return names if added is None else sorted({*names, *added})

    def size(self, path: str) -> int:
        """The file's size; 0 for an attribute that cannot be read now."""
        files = self._at(path)
        try:
            return files.size(path)
        except OSError as error:
            if files is self.below or linux.errno_of(error) != linux.EINVAL:
                raise
            return 0

    def read(self, path: str) -> bytes:
        return self._at(path).read(path)

    def read_part(self, path: str, offset: int, size: int) -> bytes:
        return self._at(path).read_part(path, offset, size)

    def write(
        self,
        path: str,
        data: bytes,
        *,
        append: bool = False,
        umask: int | None = None,
        is_open: bool = False,
    ) -> None:
        umask = self.umask if umask is None else umask
        is_open = is_open or (append and self.opened is not None and path in self.opened)
        with self._recording(path):
            self._at(path).write(path, data, append=append, umask=umask, is_open=is_open)
        if self.opened is not None and not is_open:
            self.opened.append(path)

    def remove(self, path: str) -> None:
        with self._recording(path):
            self._at(path).remove(path)

    def _recording(self, path: str) -> AbstractContextManager[None]:
        """Add a block's change of a file to the machine's journal, if it decides about traffic."""
        if not path.endswith(_RECORDED_NAMES) or normalize(path) not in _RECORDED:
            return nullcontext()
        from podwire.emulator.userland.shell.changes.files import recording_file

        return recording_file(self.ns, self.below, normalize(path), self._clock)

    def make_dir(self, path: str, *, umask: int | None = None) -> None:
        self._at(path).make_dir(path, umask=self.umask if umask is None else umask)

    def check_access(self, path: str, wanted: int = 0) -> None:
        self._at(path).check_access(path, wanted)

    def for_rename(self, source: str, target: str) -> Files | None:
        if self._at(source) is not self.below or self._at(target) is not self.below:
            return None
        below = self.below.for_rename(source, target)
        if below is None:
            return None
        view = copy.copy(self)
        view.below = below
        return view

    def remove_dir(self, path: str) -> None:
        self._at(path).remove_dir(path)

    def is_dir(self, path: str) -> bool:
        return self._at(path).is_dir(path)

    def exists(self, path: str) -> bool:
        return self._at(path).exists(path)

    def mtime(self, path: str) -> float:
        return self._at(path).mtime(path)

    def set_mtime(self, path: str, mtime: float) -> None:
        self._at(path).set_mtime(path, mtime)

    def mode_of(self, path: str) -> int:
        return self._at(path).mode_of(path)

    def set_mode(self, path: str, mode: int) -> None:
        self._at(path).set_mode(path, mode)

    def owner_of(self, path: str) -> tuple[int, int]:
        return self._at(path).owner_of(path)

    def set_owner(self, path: str, owner: tuple[int, int]) -> None:
        self._at(path).set_owner(path, owner)

    def is_mount(self, path: str) -> bool:
        return self._at(path).is_mount(path)

    def on_tmpfs(self, path: str) -> bool:
        return self._at(path).on_tmpfs(path)

    def is_read_only(self, path: str) -> bool:
        return self._at(path).is_read_only(path)
