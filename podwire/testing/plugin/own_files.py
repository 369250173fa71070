"""Finds the directories of a test that its runs must not pass on to each other."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.testing.plugin.virtual import VirtualTest

# Every test in virtual time saves its ``tmp_path`` in case it calls ``schedule()``, so this must
# take no noticeable time.  Each file counts as at least one block.
MAX_SAVED_BYTES: Final = 1 << 20
BLOCK_BYTES: Final = 4096


def own_directories(test: VirtualTest) -> list[Path]:
    """Return the test's ``tmp_path``, if it has one."""
    own_files = test.item.funcargs.get("tmp_path")
    return [Path(own_files)] if isinstance(own_files, os.PathLike) else []


def is_small(root: Path) -> bool:
    """Return whether a directory's files have at most MAX_SAVED_BYTES, and all are readable."""
    total = 0
    for directory, directories, files in os.walk(root):
        for name in (*directories, *files):
            path = os.path.join(directory, name)
            total += max(BLOCK_BYTES, os.lstat(path).st_size)
            if total > MAX_SAVED_BYTES or not os.access(path, os.R_OK):
                return False
    return True
