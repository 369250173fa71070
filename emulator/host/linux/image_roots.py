"""The root file system of a container with a real image.

Everything below ``/`` belongs to the image, so no path may be resolved there from outside: its
symlinks could point anywhere.  Mounts are created from inside, with sources opened in advance.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.core.binds import FROM_IMAGE, Bind
from podwire.emulator.host.linux.root_ids import become_container_root
from podwire.emulator.host.linux.user_namespace import is_known

if TYPE_CHECKING:
    from collections.abc import Sequence

SAFE: Final = calls.MS_NOSUID | calls.MS_NODEV | calls.MS_NOEXEC
DEVICES: Final = ("full", "null", "random", "tty", "urandom", "zero")
LINKS: Final = {
    "fd": "/proc/self/fd",
    "stdin": "/proc/self/fd/0",
    "stdout": "/proc/self/fd/1",
    "stderr": "/proc/self/fd/2",
    "ptmx": "pts/ptmx",
}


class ImageRoot(NamedTuple):
    """What a container sees, as a request has it.

    ``names`` are the layers in the folder ``layers``, the lowest first.  ``state`` has the folders
    ``upper``, ``work`` and ``root``, which are the container's own.  ``binds`` are mounted in
    their order.  ``working_dir`` is created if it is missing.
    """

    layers: str
    names: Sequence[str]
    state: str
    binds: Sequence[Bind] = ()
    read_only: bool = False
    working_dir: str = "/"


def mount_image(root: ImageRoot) -> str:
    """Mount everything in this mount namespace; returns where.

    Only the directories that the node names are opened with the rights of the cluster's user.
    """
    binds = [Bind(*fields) for fields in root.binds]
    of_host = {bind: _open(bind.source) for bind in binds if bind.source != FROM_IMAGE}
    opened_state = _open(root.state)
    devices = [(_open(f"/dev/{name}"), f"/dev/{name}", False) for name in DEVICES]
    # The options are at most one page: the names of layers are short, and relative.
    os.chdir(root.layers)
    become_container_root()
    os.umask(0o022)
    sources = {bind: _open_bind(source, bind) for bind, source in of_host.items()}
    state = f"/proc/self/fd/{opened_state}"
    target = f"{state}/root"
    lower = ":".join(reversed(root.names))
    options = f"lowerdir={lower},upperdir={state}/upper,workdir={state}/work,userxattr"
    calls.mount("overlay", target, "overlay", calls.MS_NOSUID | calls.MS_NODEV, options)
    outside = _open("/")
    os.chroot(target)
    os.chdir("/")
    # Before any mount can hide the image's directories.
    sources |= {bind: _open_volume(bind.path) for bind in binds if bind.source == FROM_IMAGE}
    mounts = [*devices, *((sources[bind], bind.path, bind.read_only) for bind in binds)]
    _mount_system()
    for each in mounts:
        _bind(*each)
    for name, text in LINKS.items():
        os.symlink(text, f"/dev/{name}")
    os.makedirs(root.working_dir, exist_ok=True)
    if root.read_only:
        _make_read_only("/")
    os.fchdir(outside)
    os.chroot(".")
    os.chdir(target)
    for descriptor in (outside, opened_state, *(each[0] for each in mounts)):
        os.close(descriptor)
    return "."


def _open(path: str) -> int:
    return os.open(path, os.O_PATH | os.O_CLOEXEC)


def _open_volume(path: str) -> int:
    """Open the image's directory for a ``VOLUME``.

    containerd copies it.  A separate mount of the overlay's directory has the same files, owners
    and modes without a copy, and stays writable when the root becomes read-only.
    """
    resolved = os.path.realpath(path)
    if resolved == "/" or os.path.isfile(resolved):
        raise OSError(errno.EINVAL, "the image's VOLUME must be a directory below /", path)
    os.makedirs(resolved, exist_ok=True)
    return _open(resolved)


def _open_bind(source: int, bind: Bind) -> int:
    opened = _open_below(source, bind.below)
    if bind.group >= 0 and is_known("gid", bind.group):
        _give_to_group(opened, bind.group, writable=not bind.read_only)
    return opened


def _open_below(found: int, below: str) -> int:
    """Exchange a volume's descriptor for that of a directory in it, which is created if needed.

    Programs write to volumes: a link there must not lead to other files of the host.
    """
    for part in below.split("/"):
        if part in ("", "."):
            continue
        flags = os.O_PATH | os.O_CLOEXEC | os.O_NOFOLLOW
        try:
            inner = os.open(part, flags, dir_fd=found)
        except FileNotFoundError:
            os.mkdir(part, dir_fd=found)
            inner = os.open(part, flags, dir_fd=found)
            # Any user who may write to the volume may write there.
            os.chmod(f"/proc/self/fd/{inner}", stat.S_IMODE(os.stat(found).st_mode))
        os.close(found)
        found = inner
        if part == ".." or stat.S_ISLNK(os.stat(found).st_mode):
            raise OSError(
                errno.EINVAL, "a subPath or hostPath must not point outside its directory", below
            )
    return found


def _give_to_group(top: int, group: int, *, writable: bool) -> None:
    """Let a group use a volume, as ``fsGroup`` asks; new files in its folders are the group's.

    Programs of other pods may change the volume concurrently: no link is followed.
    """
    if os.stat(top).st_gid == group:
        return  # an earlier container had it
    bits = stat.S_IRGRP | (stat.S_IWGRP if writable else 0)
    for _, folders, files, place in os.fwalk(f"/proc/self/fd/{top}/."):
        for name in (*folders, *files):
            opened = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=place)
            _let_group_use(opened, group, bits)
            os.close(opened)
    _let_group_use(top, group, bits)


def _let_group_use(opened: int, group: int, bits: int) -> None:
    mode = os.stat(opened).st_mode
    if stat.S_ISLNK(mode):
        return
    if stat.S_ISDIR(mode):
        bits |= stat.S_IXGRP | stat.S_ISGID
    os.chown(f"/proc/self/fd/{opened}", -1, group)
    os.chmod(f"/proc/self/fd/{opened}", stat.S_IMODE(mode) | bits)


def _mount_system() -> None:
    for name in ("proc", "sys", "dev"):
        os.makedirs(f"/{name}", exist_ok=True)
    calls.mount("proc", "/proc", "proc", SAFE)
    calls.mount("/proc/sys", "/proc/sys", flags=calls.MS_BIND)
    _make_read_only("/proc/sys")
    with contextlib.suppress(PermissionError):  # it stays empty where the host hides parts of it
        calls.mount("sysfs", "/sys", "sysfs", SAFE | calls.MS_RDONLY)
    calls.mount("tmpfs", "/dev", "tmpfs", calls.MS_NOSUID, "mode=755,size=64k")
    for name in ("pts", "shm", "mqueue"):
        os.mkdir(f"/dev/{name}")
    # Terminals are devices: with MS_NODEV they cannot be opened.
    options = "newinstance,ptmxmode=0666,mode=0620"
    calls.mount("devpts", "/dev/pts", "devpts", SAFE & ~calls.MS_NODEV, options)
    calls.mount("tmpfs", "/dev/shm", "tmpfs", SAFE, "mode=1777,size=64m")
    calls.mount("mqueue", "/dev/mqueue", "mqueue", SAFE)


def _bind(source: int, path: str, read_only: bool) -> None:
    """Let an opened file or folder appear at a path, which is made if it is missing."""
    # The image may have a link there; it leads to a place of the container.
    path = os.path.realpath(path)
    if stat.S_ISDIR(os.stat(source).st_mode):
        os.makedirs(path, exist_ok=True)
    else:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        os.close(os.open(path, os.O_CREAT | os.O_RDONLY | os.O_CLOEXEC, 0o644))
    calls.mount(f"/proc/self/fd/{source}", path, flags=calls.MS_BIND)
    if read_only:
        _make_read_only(path)


def _make_read_only(path: str) -> None:
    """Forbid writing to a mount; what it forbids already must stay forbidden."""
    kept = os.statvfs(path).f_flag & SAFE
    calls.mount("none", path, flags=calls.MS_REMOUNT | calls.MS_BIND | calls.MS_RDONLY | kept)
