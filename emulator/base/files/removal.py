"""Removes the user's files even if their permissions forbid it."""

from __future__ import annotations

import os
import shutil
import stat


def remove(path: str) -> None:
    """Remove a file, or a folder with all that is in it, also where its modes forbid that."""
    try:
        mode = os.lstat(path).st_mode
    except FileNotFoundError, NotADirectoryError:
        return
    if not stat.S_ISDIR(mode):
        os.unlink(path)
        return
    os.chmod(path, 0o700)
    for folder, names, _ in os.walk(path):
        for name in names:
            each = os.path.join(folder, name)
            if not os.path.islink(each):
                os.chmod(each, 0o700)
    shutil.rmtree(path)
