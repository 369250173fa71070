"""Reads and caches small files that are read often and rarely change."""

from __future__ import annotations

import functools
import os
from typing import Final

# Files that are remembered: a node has three that each of its pods needs.
MAX_FILES: Final = 16


def read_file(path: str) -> str:
    """The text of a file, which is read again only if it has changed; raises OSError.

    An unchanged file has the same object, for which the results of cached functions are found at
    once.
    """
    found = os.stat(path)
    return _read(path, (found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns))


@functools.lru_cache(MAX_FILES)
def _read(path: str, version: tuple[int, ...]) -> str:
    """Read a file; ``version`` differs when it was written again."""
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()
