"""One file that collects the tracebacks of all components, in every process and in virtual time.

Components log an unexpected exception and continue, and their logs are removed with the cluster.
Podwire's own test suite names this file in a variable, so that it notices such bugs.  The file also
collects the requests for which a component lacks a role.
"""

from __future__ import annotations

import contextlib
import logging
import os
from typing import Final

VARIABLE: Final = "PODWIRE_TEST_TRACEBACKS"
# Begins an entry that is a denied request instead of a traceback.
DENIAL: Final = "403 Forbidden: "
# A component that fails in a loop must not fill the disk.
MAX_BYTES: Final = 1024 * 1024


class TracebackLog(logging.Handler):
    """Appends the records that have a traceback to the file, each followed by a null byte."""

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, unless the file is full or this process has no access to it."""
        if record.exc_info:
            _append(f"{record.name}: {self.format(record)}")


def record_denial(message: str) -> None:
    """Record that the API server has denied a request of one of Podwire's own programs."""
    _append(DENIAL + message)


def _append(entry: str) -> None:
    if path := os.environ.get(VARIABLE):
        with contextlib.suppress(OSError), open(path, "ab", buffering=0) as file:
            if file.tell() < MAX_BYTES:
                file.write(f"{entry}\0".encode(errors="replace"))


def collect_tracebacks(log: logging.Logger) -> None:
    """Copy the tracebacks of a logger to the file, if the variable names one."""
    if os.environ.get(VARIABLE):
        log.addHandler(TracebackLog())
        log.setLevel(min(log.level, logging.ERROR))
