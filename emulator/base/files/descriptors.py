"""This process's file descriptors: their paths, and their locks."""

from __future__ import annotations

import contextlib
import os
import sys
from typing import IO, Any, Final

# Has an entry for each descriptor.
DESCRIPTORS: Final = "/proc/self/fd" if sys.platform == "linux" else "/dev/fd"
# The operations of ``flock``, whose numbers are the same on all hosts.
LOCK_SH, LOCK_EX, LOCK_NB, LOCK_UN = 1, 2, 4, 8
# macOS's MAXPATHLEN.
_PATH_BYTES: Final = 1024


def flock(file: int | IO[Any], operation: int) -> None:
    """Call ``fcntl.flock``.  A host without it has only virtual time, whose files are private."""
    try:
        import fcntl
    except ImportError:
        return
    fcntl.flock(file, operation)


def open_path(number: int) -> str:
    """Return the path of a descriptor; raise OSError if it has none."""
    import fcntl

    if get_path := getattr(fcntl, "F_GETPATH", None):
        path = fcntl.fcntl(number, get_path, bytes(_PATH_BYTES))
        return os.fsdecode(path.partition(b"\0")[0])
    return os.readlink(f"{DESCRIPTORS}/{number}")


def open_paths() -> dict[int, str]:
    """Return the path of each descriptor, or another unique name if it has none."""
    found = {}
    for number in map(int, os.listdir(DESCRIPTORS)):
        with contextlib.suppress(OSError):  # the listing's own, or one that has no path
            found[number] = f"inode:{os.fstat(number).st_ino}"
            found[number] = open_path(number)
    return found
