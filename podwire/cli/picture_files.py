"""Validates the files of ``--svg`` and ``--html``, before a subcommand does its work."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping


def check(files: Mapping[str, str]) -> None:
    """Raise UsageError unless each file can be written, without changing any.

    ``files`` has the name of a file for the options "--svg" and "--html", if they are given.
    """
    if len({os.path.realpath(name) for name in files.values()}) < len(files):
        raise UsageError("--svg and --html need different files")
    for option, name in files.items():
        if name in ("", "-"):
            raise UsageError(f"{option} needs the name of a file, got {name!r}")
        try:
            _try_writing(Path(name))
        except OSError as error:
            raise UsageError(f"{option}: cannot write {name!r}: {error.strerror}") from None


def _try_writing(path: Path) -> None:
    # Opening a pipe would wait for its reader, and closing it would end the reader's input.
    if path.is_fifo():
        return
    is_new = not path.exists()
    path.open("a").close()
    if is_new:
        path.resolve().unlink()
