"""Files in the user's cache directory, which one cluster writes for later ones.

A missing, damaged or unwritable file only costs time or memory, so it is not reported.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import zlib
from pathlib import Path
from typing import Final

from podwire.emulator.base.files.user_files import cache_path

# The oldest files are removed, since nothing cleans up after an installation that was removed.
MAX_FILES: Final = 16
# Folders of bytecode, one for each installation and Python, have 15 MB each.
MAX_BYTECODE: Final = 3


def cache_folder() -> Path | None:
    """The folder of ``cache_path``."""
    path = cache_path()
    return None if path is None else Path(path)


def belongs_to_user(folder: Path) -> bool:
    """True if the folder, or its nearest existing parent, belongs to this user.

    sudo may keep HOME: root would then create folders in a user's home which that user cannot
    write to.
    """
    for path in (folder, *folder.parents):
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            try:
                return path.stat().st_uid == os.geteuid()
            except PermissionError:  # it lies in another user's folder
                return False
    return False


def write_user_file(path: Path, data: bytes, kind: str) -> None:
    """Replace a file atomically, if its folder is the user's.

    Only the newest files remain of those with ``kind`` in their names.
    """
    # Needed when something is cached, but not to start a cluster.
    from podwire.emulator.base.files.replace_file import replace_file

    folder = path.parent
    with contextlib.suppress(OSError):
        if belongs_to_user(folder):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(path, data)
            # Also new files of ``replace_file`` that were never renamed.
            _remove_oldest(folder, f"*{kind}*")


def _remove_oldest(folder: Path, pattern: str) -> None:
    files = sorted(folder.glob(pattern), key=lambda file: file.stat().st_mtime, reverse=True)
    for file in files[MAX_FILES:]:
        file.unlink()


def keep_bytecode() -> None:
    """Keep the bytecode of modules that are imported from now on in the user's cache folder.

    Without bytecode each start takes a second longer.  Many containers forbid Python to write it
    next to the modules, or the installation is read-only.
    """
    cache = cache_folder()
    if cache is None or not belongs_to_user(cache):
        return
    folder = cache / f"bytecode-{zlib.crc32(f'{__file__} {sys.version}'.encode()):08x}"
    with contextlib.suppress(OSError):
        if not folder.is_dir():
            folder.mkdir(mode=0o700, parents=True)
            found = sorted(cache.glob("bytecode-*"), key=lambda each: each.stat().st_mtime)
            for old in found[:-MAX_BYTECODE]:
                shutil.rmtree(old, ignore_errors=True)
        sys.pycache_prefix = str(folder)
        sys.dont_write_bytecode = False
