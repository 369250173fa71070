"""Enters a user namespace as root, and maps the subordinate IDs that the host grants."""

from __future__ import annotations

import os
import pickle
import pwd
import shutil
import signal
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from podwire.emulator.base.files.removal import remove
from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.core.subordinate_ids import Range, largest_range
from podwire.emulator.host.linux.root_ids import is_mapped

if TYPE_CHECKING:
    from collections.abc import Callable


# Set-uid programs of Debian's package uidmap; others have it as shadow-utils.
MAPPERS: Final = {"newgidmap": "/etc/subgid", "newuidmap": "/etc/subuid"}


class Granted(NamedTuple):
    """The path and the range of each program that maps ids."""

    groups: tuple[str, Range]
    users: tuple[str, Range]


def granted_ids() -> Granted | None:
    """Return the host's grant, which is verified only on use.  For root see ``root_ids``."""
    user = os.getuid()
    if user == 0:
        return None
    names = {str(user)}
    try:
        names.add(pwd.getpwuid(user).pw_name)
    except KeyError:  # newuidmap rejects who has no name
        return None
    found = []
    for program, file in MAPPERS.items():
        path = shutil.which(program)
        try:
            given = largest_range(Path(file).read_text(), names)
        except OSError:
            given = None
        if path is None or given is None:
            return None
        found.append((path, given))
    return Granted(*found)


def enter(more: int = 0) -> int:
    """Become root of a new user namespace; ``more`` are ``unshare`` flags for other namespaces.

    Returns the host's first subordinate UID, which is UID 1 inside; 0 if there is none.
    """
    uid, gid = os.getuid(), os.getgid()
    granted = granted_ids()
    if granted is None:
        calls.unshare(calls.NEWUSER | more)
        calls.map_ids((0, 0), (uid, gid))
        return 0
    # Only a process outside the namespace can map more than its own IDs.
    entered, entered_writer = os.pipe()
    mapper = os.fork()
    if mapper == 0:
        os.close(entered_writer)
        _map_parent(entered, granted, {"newgidmap": gid, "newuidmap": uid})
    os.close(entered)
    try:
        calls.unshare(calls.NEWUSER | more)
        os.write(entered_writer, b".")
    finally:
        os.close(entered_writer)
        _, status = os.waitpid(mapper, 0)
    if status == 0:
        return granted.users[1].first
    calls.map_ids((0, 0), (uid, gid))
    return 0


def _map_parent(entered: int, granted: Granted, own: dict[str, int]) -> NoReturn:
    """Write the maps of the parent as soon as it is in its namespace, and end."""
    try:
        parent = str(os.getppid())
        if os.read(entered, 1):
            for (path, ids), (name, each) in zip(granted, own.items(), strict=True):
                words = (parent, "0", str(each), "1", "1", str(ids.first), str(ids.size))
                if os.spawnv(os.P_WAIT, path, (name, *words)):
                    os._exit(1)
            os._exit(0)
    finally:
        os._exit(1)


def call_inside[T](work: Callable[[int], T]) -> T:
    """Call ``work(enter())`` in a forked process, and return its result or raise its exception.

    Raises OSError if the host allows no user namespace.
    """
    readable, writable = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(readable)
        _work(work, writable)
    os.close(writable)
    try:
        with open(readable, "rb") as reader:
            reply = reader.read()
    finally:
        os.waitpid(child, 0)
    if not reply:
        raise OSError(0, "the helper process was killed")
    is_done, result = pickle.loads(reply)
    if not is_done:
        raise result
    found: T = result
    return found


def has_other_users() -> bool:
    """Return whether subordinate IDs can be mapped, by trying it in a forked process."""
    try:
        return granted_ids() is not None and call_inside(int) > 0
    except OSError:
        return False


def _work(work: Callable[[int], object], writable: int) -> NoReturn:
    parent = os.getppid()
    try:
        try:
            first_user = enter()
            calls.prctl(calls.PR_SET_PDEATHSIG, signal.SIGKILL)
            reply = (True, work(first_user)) if os.getppid() == parent else (False, None)
        except Exception as error:
            reply = (False, error)
        with open(writable, "wb") as report:
            report.write(pickle.dumps(reply))
    finally:
        os._exit(0)


def is_known(kind: str, number: int) -> bool:
    """Whether there is such a user (``uid``) or group (``gid``) in this process's namespace."""
    return is_mapped(kind, number)


def remove_all(path: str) -> None:
    """Remove a file or folder, also if some of it belongs to subordinate users."""
    try:
        remove(path)
    except PermissionError:
        if granted_ids() is None:
            raise
        call_inside(lambda _: remove(path))
