"""Makes the kernel enforce a ``FileAccess`` in the mount namespace of a host program.

The program owns every file that it sees, and has no capabilities, so a mode without the owner's
bits denies access.  Such a mode must never reach a file of the host or of a volume.
"""

from __future__ import annotations

import contextlib
import os
import pwd
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux import calls, overlays
from podwire.emulator.host.linux.core.system_calls import chown_filter_of, packed

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.host.file_access import FileAccess
    from podwire.emulator.host.mounts import Mount

_PASSWD: Final = "/etc/passwd"
_UNREADABLE: Final = "/.podwire-unreadable"


class Denials:
    """Create it while the host's files are visible, and apply it to the container's mounts."""

    def __init__(self, access: FileAccess, mounts: Sequence[Mount]) -> None:
        self._access = access
        self._volumes = {each.path for each in mounts if not each.shows_host}
        # The file systems of the host and of volumes, on which ``apply`` must not change a mode.
        self._shared_devices = _devices_of(
            [*access.closed_directories, *(each.source for each in mounts)]
        )

    def apply(self) -> None:
        """Deny everything; the container's root must still be writable."""
        for path in self._access.given_directories:
            with contextlib.suppress(OSError):  # it is a file, or the layer does not cover it
                os.makedirs(path, exist_ok=True)
        for path in filter(os.path.isfile, self._access.unreadable_files):
            _make_unreadable(path)
        for path in filter(os.path.isdir, self._access.closed_directories):
            if path in self._volumes:
                _close_volume(path)
            elif os.stat(path).st_dev not in self._shared_devices:
                with contextlib.suppress(PermissionError):  # it is already closed to this user
                    os.chmod(path, 0o555)


def _devices_of(paths: Iterable[str]) -> set[int]:
    return {os.stat(each).st_dev for each in paths if os.path.exists(each)}


def _make_unreadable(path: str) -> None:
    """Cover a file with an empty one of mode 0, which leaves its own mode unchanged."""
    os.close(os.open(_UNREADABLE, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0))
    calls.mount(_UNREADABLE, path, flags=calls.MS_BIND)
    os.remove(_UNREADABLE)


def _close_volume(path: str) -> None:
    """Make a volume read-only except for its entries; a new mode would affect other containers."""
    for entry in list(os.scandir(path)):
        if not entry.is_symlink():
            with contextlib.suppress(FileNotFoundError):  # another container has just removed it
                calls.mount(entry.path, entry.path, flags=calls.MS_BIND | calls.MS_REC)
    overlays.remount(path, is_read_only=True)


def ignore_chown() -> None:
    """Let ``chown`` succeed without effect; in a namespace with one user, it fails otherwise."""
    with contextlib.suppress(KeyError, OSError):  # this machine or its kernel has no filter
        instructions = chown_filter_of(os.uname().machine)
        calls.filter_system_calls(packed(instructions), len(instructions))


def passwd_with(access: FileAccess, home: str) -> dict[str, bytes]:
    """Return a replacement for /etc/passwd, by its path, if the host does not know the user.

    An image usually knows it, and programs such as PostgreSQL fail otherwise.
    """
    if access.uid is None:
        return {}
    with contextlib.suppress(KeyError):
        pwd.getpwuid(access.uid)
        return {}
    line = f"user{access.uid}:x:{access.uid}:{access.gid}::{home}:/bin/sh\n"
    with open(_PASSWD, "rb") as file:
        return {_PASSWD: file.read().rstrip(b"\n") + b"\n" + os.fsencode(line)}
