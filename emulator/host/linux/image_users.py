"""Looks up a user in an image before a container of it exists, as containerd does."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.core.users import Lookup, look_up
from podwire.emulator.host.linux.root_ids import become_container_root

if TYPE_CHECKING:
    from collections.abc import Sequence

# Any directory will do, because only the child process sees what is mounted on it.
MOUNT_POINT: Final = "/dev"


def look_up_in_image(layers: str, names: Sequence[str], user: str) -> Lookup:
    """Look up a user in a child of the runner; ``layers`` and ``names`` are as in ``ImageRoot``."""
    pid = os.fork()
    if pid == 0:
        result = Lookup.UNREADABLE
        try:
            _enter_image(layers, names)
            result = look_up(user, _read_passwd())
        finally:
            os._exit(result)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return Lookup(code) if code in Lookup else Lookup.UNREADABLE


def _enter_image(layers: str, names: Sequence[str]) -> None:
    """Make the image the root, read-only, so that its links cannot lead to the host's files."""
    calls.unshare(calls.NEWNS)
    calls.mount("none", "/", flags=calls.MS_REC | calls.MS_PRIVATE)
    os.chdir(layers)
    become_container_root()
    # Without an upper directory, overlayfs needs two lower ones, so an empty one is added.
    calls.mount("tmpfs", MOUNT_POINT, "tmpfs")
    lower = ":".join((*reversed(names), MOUNT_POINT))
    flags = calls.MS_RDONLY | calls.MS_NOSUID | calls.MS_NODEV
    calls.mount("overlay", MOUNT_POINT, "overlay", flags, f"lowerdir={lower},userxattr")
    os.chroot(MOUNT_POINT)
    os.chdir("/")


def _read_passwd() -> str | None:
    """Return the text of /etc/passwd, or None if there is no such regular file."""
    if not os.path.isfile("/etc/passwd"):
        return None
    with open("/etc/passwd", errors="replace") as file:
        return file.read()
