"""Reads files in the user's cache directory.

It imports almost nothing, because ``interned_strings.py`` uses it before a cluster's imports.
"""

from __future__ import annotations

import os
import stat
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def cache_path() -> str | None:
    """``$XDG_CACHE_HOME/podwire`` or ``~/.cache/podwire``; None for a user without a home."""
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(base, "podwire") if os.path.isabs(base) else None


def read_user_file(path: Path | str, max_bytes: int) -> bytes:
    """A file's content; raises OSError unless it is a small regular file of this user."""
    # O_NONBLOCK: opening a named pipe would wait for its writer.
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with open(descriptor, "rb") as file:
        found = os.fstat(descriptor)
        if not stat.S_ISREG(found.st_mode) or found.st_uid != os.geteuid():
            raise PermissionError(f"{path}: not a file owned by the current user")
        if found.st_size > max_bytes:
            raise OSError(f"{path}: too large")
        return file.read(max_bytes)
