"""Adds and hides files in a private mount namespace, without changing the host's disk."""

from __future__ import annotations

import contextlib
import os
import stat
from typing import TYPE_CHECKING

from podwire.emulator.host.linux import calls

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.mounts import Mount


def add_directory(path: str, files: Mapping[str, bytes]) -> None:
    """Make a directory with exactly these files appear, also where the user may not create it."""
    path = os.path.realpath(path)
    existing = _nearest_directory(path)
    cover(existing, without=None if existing == path else "")
    os.makedirs(path, exist_ok=True)
    for name, content in files.items():
        with open(os.path.join(path, name), "wb") as file:
            file.write(content)


def add_mounts(sources: Mapping[Mount, int]) -> None:
    """Mount each descriptor writable, also where the user may not create its mount point."""
    mounted: list[str] = []
    for mount, source in sources.items():
        path = os.path.realpath(mount.path)
        if not (os.path.exists(path) or mount.is_of_host or _is_below(path, mounted)):
            cover(_nearest_directory(path))
        try:
            # In another volume, the mount point is created for good, as by a container runtime.
            if not os.path.exists(path):
                os.makedirs(os.path.dirname(path), exist_ok=True)
                _make_mount_point(path, is_directory=os.path.isdir(source))
            calls.mount(f"/proc/self/fd/{source}", path, flags=calls.MS_BIND)
            with contextlib.suppress(PermissionError):  # it is read-only on the host
                remount(path, is_read_only=False)
            mounted.append(path)
        except OSError:
            if not mount.is_of_host:  # another process may have just removed its temporary files
                raise
        os.close(source)


def _is_below(path: str, directories: Sequence[str]) -> bool:
    return path.startswith(tuple(f"{each}/" for each in directories))


def remount(path: str, *, is_read_only: bool) -> None:
    """Allow or forbid writing through one mount."""
    kept = os.statvfs(path).f_flag & (calls.MS_NOSUID | calls.MS_NODEV | calls.MS_NOEXEC)
    flags = calls.MS_REMOUNT | calls.MS_BIND | (calls.MS_RDONLY if is_read_only else 0)
    calls.mount("none", path, flags=flags | kept)


def _nearest_directory(path: str) -> str:
    while not os.path.isdir(path):
        path = os.path.dirname(path)
    return path


def hide(path: str) -> None:
    """Make a file disappear, if it exists."""
    if os.path.exists(path):
        directory, name = os.path.split(path)
        cover(os.path.realpath(directory), without=name)


def cover(directory: str, without: str | None = "") -> None:
    """Cover a directory with a tmpfs that has its entries except one, or none at all for None."""
    old = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    try:
        mode = stat.S_IMODE(os.stat(old).st_mode) | 0o755
        names = [] if without is None else os.listdir(directory)
        calls.mount("tmpfs", directory, "tmpfs", options=f"mode={mode:o}")
        # A mount on the root does not affect the process, until it follows ".." into it.
        top = "/.." if directory == "/" else directory
        for name in names:
            if name != without:
                # It may have been removed since it was listed.
                with contextlib.suppress(FileNotFoundError):
                    _bind(f"/proc/self/fd/{old}/{name}", os.path.join(top, name))
        if directory == "/":
            working_directory = os.getcwd()
            os.chroot(top)
            os.chdir(working_directory)
    finally:
        os.close(old)


def _bind(source: str, target: str) -> None:
    if os.path.islink(source):
        os.symlink(os.readlink(source), target)
        return
    _make_mount_point(target, is_directory=os.path.isdir(source))
    calls.mount(source, target, flags=calls.MS_BIND | calls.MS_REC)


def _make_mount_point(path: str, *, is_directory: bool) -> None:
    if is_directory:
        os.makedirs(path, exist_ok=True)
    else:
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))
