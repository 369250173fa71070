"""Copies a cluster's logs to the directory of ``kind export logs``."""

from __future__ import annotations

import contextlib
import os
import stat
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path


def export_logs(source: Path, folder: Path) -> None:
    """Copy the logs; nothing outside ``folder`` changes, and neither does its mode.

    Files of an earlier export are replaced.  Raises PodwireError.
    """
    try:
        found = sorted(source.rglob("*"))
        if folder.exists() and folder.samefile(source):
            raise PodwireError(f"{folder} is the cluster's log directory; choose another directory")
        for path in found:
            _check(folder / path.relative_to(source))
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path in found:
            copy = folder / path.relative_to(source)
            if path.is_dir():
                copy.mkdir(exist_ok=True)
                continue
            try:
                data = path.read_bytes()
            except FileNotFoundError:  # the log is being rotated
                continue
            replace_file(copy, data)  # a new file, because the old one may have hard links
    except OSError as error:
        raise PodwireError(f"cannot copy the logs to {folder}: {error}") from None


def _check(path: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        mode = os.lstat(path).st_mode
        if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
            what = "a symbolic link" if stat.S_ISLNK(mode) else "a special file"
            raise PodwireError(
                f"{path} is {what}, so no logs were copied; remove it, or choose another directory"
            )
