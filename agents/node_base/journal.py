"""The recent log lines of one daemon."""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

# Lines that are kept for each daemon, and characters of one line.
MAX_LINES: Final = 300
MAX_TEXT: Final = 1024
_LEVELS: Final = {logging.DEBUG: "debug", logging.WARNING: "warn", logging.ERROR: "error"}


class Entry(NamedTuple):
    """One line; ``time`` is in seconds since the epoch."""

    time: float
    source: str
    text: str
    level: str = "info"


class Journal:
    """A ring buffer of lines; each of ``watchers`` is called after a line is added."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._entries: deque[Entry] = deque(maxlen=MAX_LINES)
        self.written = 0
        self.watchers: list[Callable[[], None]] = []

    def write(self, source: str, text: str, level: str = "info") -> None:
        """Add a line."""
        self._entries.append(Entry(self._now(), source, text[:MAX_TEXT], level))
        self.written += 1
        for watcher in self.watchers:
            watcher()

    def clear(self) -> None:
        """Forget all lines."""
        self._entries.clear()

    def entries(self, since: int = 0) -> list[Entry]:
        """Return the lines that were added after ``written`` had the value ``since``."""
        return [*self._entries][max(0, len(self._entries) - (self.written - since)) :]


class CopyingLog(logging.Logger):
    """Passes its records to another logger, and their text and level to ``copy``.

    A handler would not do: in virtual time, nodes of different clusters share named loggers.
    """

    def __init__(self, target: logging.Logger, copy: Callable[[str, str], None]) -> None:
        super().__init__(target.name, min(logging.INFO, target.getEffectiveLevel()))
        self._target = target
        self._copy = copy

    def handle(self, record: logging.LogRecord) -> None:
        """See ``logging.Logger``."""
        self._copy(record.getMessage(), _LEVELS.get(record.levelno, "info"))
        if self._target.isEnabledFor(record.levelno):
            self._target.handle(record)

    def getChild(self, suffix: str) -> CopyingLog:  # noqa: N802
        """See ``logging.Logger``."""
        return CopyingLog(self._target.getChild(suffix), self._copy)
