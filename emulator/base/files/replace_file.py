"""Replaces files atomically: readers never see half of one, even if the writer is killed."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def replace_file(path: Path | str, data: bytes, mode: int = 0o600) -> None:
    """Write a new file and rename it to ``path``; raises OSError and keeps the old file then.

    The new file's name begins with a dot and is unique, since processes in containers that share a
    volume may have the same pid.
    """
    # As mkstemp does, but in a quarter of the time: each pod needs several such files.
    folder, name = os.path.split(path)
    new = os.path.join(folder, f".{name}.{os.urandom(8).hex()}")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            os.fchmod(descriptor, mode)
        os.replace(new, path)
    except BaseException:
        os.unlink(new)
        raise


def flush_to_disk(path: Path | str) -> None:
    """Make a file's content, or a directory's entries, survive a power loss; raises OSError."""
    # Opening a FIFO must not block.
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
