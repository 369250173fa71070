"""Gives a host program the writable layer or the read-only root of a container.

The host's files stand for the image of such a program.  As in a container, what it writes outside
its volumes must end with it, so that a test notices a forgotten volume.

All of the host's mounts become read-only first, and overlays then make directories writable again.
Where the kernel allows no overlay, a write therefore fails instead of changing the host's files.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux import calls, overlays
from podwire.emulator.host.linux.denials import Denials
from podwire.emulator.host.mounts import (
    KERNEL_DIRECTORIES,
    LAYER,
    ROOT,
    Mount,
    in_run,
    is_private,
    is_within,
    mount_of,
    needed_directories,
    temporary_directories,
    working_directory_in,
)

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from podwire.emulator.host.file_access import FileAccess

# The layer is in memory.  This is enough for a database whose volume was forgotten.
MAX_LAYER_BYTES: Final = 2 << 30
# An overlay cannot include other mounts, so a directory that has some gets one for each of its
# subdirectories.  From this depth on, as in /var/lib/docker, that could take thousands.
MAX_DEPTH: Final = 3
# The most entries of one temporary directory that the program shares with the test.
MAX_SHARED: Final = 100
# The size of /dev/shm under containerd.
MAX_SHARED_MEMORY_BYTES: Final = 64 << 20
_SHARED_MEMORY: Final = "/dev/shm"
_STAGE: Final = "/.podwire-layer"


@contextlib.contextmanager
def container_root(mounts: Sequence[Mount], access: FileAccess) -> Generator[None]:
    """Set up the mounts of ``mounts_on_host``; the block can still add files to the root."""
    working_directory = working_directory_in(mounts) or os.getcwd()
    mounts = _without_link_to_run(mounts)
    denials = Denials(access, mounts)
    mounts = _with_temporary_files(mounts)
    # One mount may hide the source of another.
    sources = {}
    for mount in mounts[1:]:
        is_optional = mount.is_of_host or mount.source == LAYER
        with contextlib.suppress(FileNotFoundError) if is_optional else contextlib.nullcontext():
            sources[mount] = os.open(mount.source or mount.path, os.O_PATH)
    points = _mount_points()
    _protect(points)
    overlays.cover(ROOT)
    if os.path.isdir(_SHARED_MEMORY):
        calls.mount("shm", _SHARED_MEMORY, "tmpfs", options=f"size={MAX_SHARED_MEMORY_BYTES}")
    with _Layer(points) as layer:
        layer.add_below(ROOT)
        for mount in [each for each in sources if each.source == LAYER]:
            lower = sources.pop(mount)
            with contextlib.suppress(OSError):  # it keeps what it has got from its parent
                sources[mount] = layer.open_overlay(mount.path, lower)
        overlays.add_mounts(dict(sorted(sources.items())))
    yield
    # Denials create files and change modes, so the read-only mounts are protected after them.
    denials.apply()
    _protect([each for each in _mount_points() if mount_of(mounts, each).is_read_only])
    os.chdir(working_directory)


def _without_link_to_run(mounts: Sequence[Mount]) -> Sequence[Mount]:
    """Name the volumes in /var/run as the kernel lists them, unless a volume hides that link."""
    if os.path.realpath("/var/run") != "/run" or any(each.path == "/var" for each in mounts):
        return mounts
    return sorted(
        each if each.is_of_host else each._replace(path=in_run(each.path)) for each in mounts
    )


def _with_temporary_files(mounts: Sequence[Mount]) -> list[Mount]:
    """Keep the test's temporary files and the program's code visible, even in a volume."""
    temporary, found = temporary_directories(), {each.path: each for each in mounts}
    for mount in mounts:
        if mount.shows_host and (mount.path not in temporary or mount.path == os.getcwd()):
            found[mount.path] = mount._replace(source=LAYER)
    for directory in {*map(os.path.realpath, temporary)}:
        for path in _private_entries(directory):
            found.setdefault(path, Mount(path, path, False))
        for needed in needed_directories():
            if needed.startswith(f"{directory}/"):
                top = os.path.join(directory, os.path.relpath(needed, directory).split("/")[0])
                found.setdefault(top, found[ROOT]._replace(path=top))
    return sorted(found.values())


def _private_entries(directory: str) -> list[str]:
    """Return pytest's directory, and the newest of the others."""
    ranked = []
    for name in os.listdir(directory):
        with contextlib.suppress(FileNotFoundError):
            if is_private(path := os.path.join(directory, name)):
                ranked.append((name.startswith("pytest-of-"), os.path.getmtime(path), path))
    return [path for *_, path in sorted(ranked)[-MAX_SHARED:]]


def _mount_points() -> list[str]:
    """Return the mount points outside the kernel's directories."""
    with open("/proc/self/mountinfo", "rb") as file:
        fields = {line.split()[4] for line in file}
    points = (re.sub(rb"\\(\d{3})", lambda code: bytes([int(code[1], 8)]), each) for each in fields)
    return [each for each in map(os.fsdecode, points) if not _is_kernels(each)]


def _is_kernels(path: str) -> bool:
    return any(is_within(path, each) for each in KERNEL_DIRECTORIES)


def _protect(points: Sequence[str]) -> None:
    for point in points:
        with contextlib.suppress(OSError):  # it is hidden or forbidden, also for the program
            overlays.remount(point, is_read_only=True)


class _Layer:
    """Mounts overlays whose changes go to one tmpfs, which only they can reach afterwards."""

    def __init__(self, mount_points: Sequence[str]) -> None:
        self._mount_points = mount_points
        self._numbers = itertools.count()

    def __enter__(self) -> _Layer:
        os.makedirs(_STAGE, exist_ok=True)
        calls.mount("tmpfs", _STAGE, "tmpfs", options=f"size={MAX_LAYER_BYTES}")
        return self

    def __exit__(self, *_: object) -> None:
        calls.unmount(_STAGE)
        with contextlib.suppress(OSError):  # a later cover of the root has a copy of the mount
            os.rmdir(_STAGE)

    def add_below(self, directory: str) -> None:
        """Make the subdirectories of a covered directory writable."""
        for name in os.listdir(directory):
            path = os.path.join(directory, name)
            if path == _STAGE or _is_kernels(path) or os.path.islink(path):
                continue
            with contextlib.suppress(OSError):  # it is a file, or stays read-only
                if not self._has_mounts(path):
                    self._mount_overlay(os.open(path, os.O_PATH | os.O_DIRECTORY), path)
                elif path.count("/") < MAX_DEPTH:
                    overlays.cover(path)
                    self.add_below(path)

    def open_overlay(self, path: str, lower: int) -> int:
        """Return a descriptor of a new overlay of the host's directory; raises OSError."""
        if self._has_mounts(path):
            raise OSError(0, "an overlay would hide its mounts", path)
        os.mkdir(target := f"{_STAGE}/{next(self._numbers)}")
        self._mount_overlay(lower, target)
        return os.open(target, os.O_PATH)

    def _has_mounts(self, directory: str) -> bool:
        return any(each.startswith(f"{directory}/") for each in self._mount_points)

    def _mount_overlay(self, lower: int, target: str) -> None:
        upper, work = (f"{_STAGE}/{next(self._numbers)}" for _ in range(2))
        try:
            os.mkdir(upper)
            os.mkdir(work)
            os.chmod(upper, stat.S_IMODE(os.stat(lower).st_mode))
            options = f"lowerdir=/proc/self/fd/{lower},upperdir={upper},workdir={work},userxattr"
            calls.mount("overlay", target, "overlay", options=options)
        finally:
            os.close(lower)
