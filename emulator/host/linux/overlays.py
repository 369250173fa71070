"""Adds and hides files in a private mount namespace, without changing the host's disk."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from podwire.emulator.host.linux import calls

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.mounts import Mount


def add_directory(path: str, files: Mapping[str, bytes]) -> None:
    """Make a directory with exactly these files appear, also where the user may not create it."""
    path = os.path.realpath(path)
    existing = _nearest_directory(path)
    _cover(existing, without=None if existing == path else "")
    os.makedirs(path, exist_ok=True)
    for name, content in files.items():
        with open(os.path.join(path, name), "wb") as file:
            file.write(content)


def add_mounts(mounts: Sequence[Mount]) -> None:
    """Make volumes appear, also where the user may not create their mount points."""
    # One mount may hide the source of another.
    sources = [os.open(mount.source, os.O_PATH) for mount in mounts]
    mounted: list[str] = []
    for mount, source in zip(mounts, sources, strict=True):
        path = os.path.realpath(mount.path)
        if not os.path.exists(path):
            # In another volume, the mount point is created for good, as by a container runtime.
            if not path.startswith(tuple(f"{each}/" for each in mounted)):
                _cover(_nearest_directory(path), without="")
            os.makedirs(os.path.dirname(path), exist_ok=True)
            _make_mount_point(path, is_directory=os.path.isdir(source))
        calls.mount(f"/proc/self/fd/{source}", path, flags=calls.MS_BIND)
        os.close(source)
        mounted.append(path)
    for mount, path in zip(mounts, mounted, strict=True):
        if mount.is_read_only:
            kept = os.statvfs(path).f_flag & (calls.MS_NOSUID | calls.MS_NODEV | calls.MS_NOEXEC)
            read_only = calls.MS_REMOUNT | calls.MS_BIND | calls.MS_RDONLY
            calls.mount("none", path, flags=read_only | kept)


def _nearest_directory(path: str) -> str:
    while not os.path.isdir(path):
        path = os.path.dirname(path)
    return path


def hide(path: str) -> None:
    """Make a file disappear, if it exists."""
    if os.path.exists(path):
        directory, name = os.path.split(path)
        _cover(os.path.realpath(directory), without=name)


def _cover(directory: str, without: str | None) -> None:
    """Cover a directory with a tmpfs that has its entries but one, or none at all for None."""
    old = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    try:
        names = [] if without is None else os.listdir(directory)
        calls.mount("tmpfs", directory, "tmpfs", options="mode=755")
        # A mount on the root does not affect the process, until it follows ".." into it.
        cover = "/.." if directory == "/" else directory
        for name in names:
            if name != without:
                # It may have been removed since it was listed.
                with contextlib.suppress(FileNotFoundError):
                    _bind(f"/proc/self/fd/{old}/{name}", os.path.join(cover, name))
        if directory == "/":
            working_directory = os.getcwd()
            os.chroot(cover)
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
        os.mkdir(path)
    else:
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))
