"""A component's log file, which is rotated before it gets too large.

Rotation renames it to ``COMPONENT.log.1``, replacing the previous one.  The process's stdout and
stderr, including fatal errors of the interpreter, go to the same file.
"""

from __future__ import annotations

import contextlib
import logging
import os
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

# Bytes of one file; with the former one, a thousand nodes can fill 4 GiB.  A quiet component needs
# weeks for it.  containerd's logs have 10 MiB and four former files.
MAX_LOG_BYTES: Final = 2 * 1024 * 1024


def former_log(path: Path) -> Path:
    """Where the lines before those of ``path`` are, if there are any."""
    return path.with_name(f"{path.name}.1")


class LogFile(logging.Handler):
    """Appends to ``path``."""

    def __init__(
        self, path: Path, max_bytes: int = MAX_LOG_BYTES, outputs: tuple[int, ...] = (1, 2)
    ) -> None:
        """``outputs`` are descriptors that are to follow, if they go to this file."""
        super().__init__()
        self._outputs = outputs
        self._path = path
        self._max_bytes = max_bytes
        self._fd = _open(path)

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record; lines that do not fit on the disk are lost."""
        try:
            line = f"{self.format(record)}\n".encode("utf-8", "replace")
        except Exception:
            self.handleError(record)
            return
        with contextlib.suppress(OSError):
            os.write(self._fd, line)
            if os.fstat(self._fd).st_size > self._max_bytes:
                self._rotate()

    def _rotate(self) -> None:
        old = os.fstat(self._fd)
        self._path.replace(former_log(self._path))
        new = _open(self._path)
        for output in self._outputs:
            if os.path.samestat(os.fstat(output), old):
                os.dup2(new, output)
        os.close(self._fd)
        self._fd = new

    def close(self) -> None:
        """Close the file."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
        super().close()


def _open(path: Path) -> int:
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
