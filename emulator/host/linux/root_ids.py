"""The unprivileged IDs that containers have in a cluster started by root.

The runner enters two nested user namespaces.  The outer one maps root, so that root's own programs
can join pods.  The inner one, where containers run, maps only the unprivileged IDs: no process in
it can become root of the host, or override the permissions of root's files.  The runner keeps its
unmapped ID, with which it opens a container's directories wherever the cluster's home is.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
from pathlib import Path
from typing import Final

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.core.capabilities import NAMES

# The host's ID of root in containers.  It is above the ranges that useradd and systemd assign.
FIRST_ID: Final = 0x7000_0000
ID_COUNT: Final = 65536
# All are among Docker's default capabilities.
NEEDED: Final = ("CHOWN", "DAC_OVERRIDE", "FOWNER", "SETGID", "SETUID", "SETFCAP")
# linux/nsfs.h
NS_GET_PARENT: Final = 0xB702


def is_mapped(kind: str, first: int, count: int = 1) -> bool:
    """Whether this process's namespace has these user (``uid``) or group (``gid``) IDs."""
    rows = (line.split() for line in Path(f"/proc/self/{kind}_map").read_text().splitlines())
    return any(int(start) <= first <= int(start) + int(size) - count for start, _, size in rows)


def obstacle() -> str:
    """Explain why root cannot give containers unprivileged IDs; empty if it can."""
    if not all(is_mapped(kind, FIRST_ID, ID_COUNT) for kind in ("uid", "gid")):
        return (
            f"root's user namespace does not have the IDs from {FIRST_ID}, as in a rootless "
            "container; start the cluster as an ordinary user"
        )
    status = Path("/proc/self/status").read_text(errors="replace")
    effective = int(status.partition("\nCapEff:")[2].split()[0], 16)
    if missing := [name for name in NEEDED if not effective >> NAMES.index(name) & 1]:
        return (
            f"root lacks the capabilities {', '.join(missing)}; grant them, or start the cluster "
            "as an ordinary user"
        )
    return ""


def container_root() -> int:
    """The host's ID of root in containers if this process is root and can use it; otherwise 0."""
    return FIRST_ID if os.getuid() == 0 and not obstacle() else 0


def enter_nested(more: int) -> int:
    """Enter both user namespaces; the argument and result are as for ``user_namespace.enter``."""
    _enter_mapped(0, f"0 0 1\n1 {FIRST_ID} {ID_COUNT}\n")
    _enter_mapped(more, f"0 1 {ID_COUNT}\n")
    return FIRST_ID + 1


def _enter_mapped(more: int, ids: str) -> None:
    """Enter a new user namespace, whose maps a child writes from outside."""
    entered, entered_writer = os.pipe()
    mapper = os.fork()
    if mapper == 0:
        try:
            os.close(entered_writer)
            if os.read(entered, 1):
                for kind in ("uid", "gid"):
                    Path(f"/proc/{os.getppid()}/{kind}_map").write_text(ids)
                os._exit(0)
        finally:
            os._exit(1)
    os.close(entered)
    try:
        calls.unshare(calls.NEWUSER | more)
        os.write(entered_writer, b".")
    finally:
        os.close(entered_writer)
        _, status = os.waitpid(mapper, 0)
    if status:
        raise OSError(errno.EPERM, "cannot map unprivileged IDs for containers")


def outer_namespace(inner: int) -> int:
    """Exchange a descriptor of the inner user namespace for one of the outer."""
    try:
        return fcntl.ioctl(inner, NS_GET_PARENT)
    finally:
        os.close(inner)


def become_container_root() -> None:
    """Irreversibly become root of the runner's user namespace; ordinary users already are."""
    if os.getgroups():
        with contextlib.suppress(PermissionError):  # a namespace with a single user forbids it
            os.setgroups(())
    os.setresgid(0, 0, 0)
    os.setresuid(0, 0, 0)
    calls.prctl(calls.PR_SET_DUMPABLE, 0)  # a change of IDs resets it


def take_back(top: str) -> None:
    """As root, undo each ``chown`` of a host program in a directory; no link is followed."""
    for _, folders, files, place in os.fwalk(top):
        for name in (".", *folders, *files):
            with contextlib.suppress(OSError):  # it has just been removed, or its ID is unmapped
                if 0 < os.stat(name, dir_fd=place, follow_symlinks=False).st_uid < FIRST_ID:
                    os.chown(name, 0, 0, dir_fd=place, follow_symlinks=False)


def give_to(owner: int, top: str) -> None:
    """Give root's files in a directory to ``owner``, unless that is 0; no link is followed."""
    if not owner:
        return
    for _, folders, files, place in os.fwalk(top):
        for name in (".", *folders, *files):
            with contextlib.suppress(FileNotFoundError):  # a container has just removed it
                found = os.stat(name, dir_fd=place, follow_symlinks=False)
                if 0 in (found.st_uid, found.st_gid):
                    ids = (found.st_uid or owner, found.st_gid or owner)
                    os.chown(name, *ids, dir_fd=place, follow_symlinks=False)
