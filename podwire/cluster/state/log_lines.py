"""Reads the logs of a cluster's components and merges them in order of time."""

from __future__ import annotations

import contextlib
import datetime
import heapq
import os
import re
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.log_file import former_log
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

# Bytes that are read from each log at a time: little, since there may be a thousand logs.
MAX_READ: Final = 64 * 1024
# How log lines begin.  Lines without a time, as in tracebacks, belong to the line before them.
_TIME: Final = re.compile(r"\d\d:\d\d:\d\d\.\d\d\d(?= )")
_NOON: Final = "12:00:00.000"

# A line's day, time and text.
Entry = tuple[int, str, str]


class _Log:
    """The log of one component: its file and the former one."""

    def __init__(self, path: Path, *, new_only: bool = False) -> None:
        self._path = path
        # The file that was read last, and how far.
        self._file, self._offset = 0, 0
        if new_only:
            found = path.stat()
            self._file, self._offset = found.st_ino, found.st_size
        # The time of the last line.
        self._time = ""

    def read(self) -> Iterator[Entry]:
        """(day, time, line) of every new, complete line.

        Log lines have a time but no date: the date of the last line is the file's mtime, and the
        time jumps back at each midnight.
        """
        try:
            written_at = self._path.stat().st_mtime
        except FileNotFoundError:
            return
        last_day = datetime.datetime.fromtimestamp(written_at).toordinal()  # noqa: DTZ006  as logged
        day = last_day - self._midnights()
        for text in self._chunks():
            for line in text.splitlines():
                if found := _TIME.match(line):
                    day += self._time > _NOON > found[0]
                    self._time = found[0]
                yield day, self._time, line

    def _midnights(self) -> int:
        """How many midnights passed while the new lines were written."""
        begin, last, count = (self._file, self._offset), self._time, 0
        for text in self._chunks():
            for line in text.splitlines():
                if found := _TIME.match(line):
                    count += last > _NOON > found[0]
                    last = found[0]
        self._file, self._offset = begin
        return count

    def _chunks(self) -> Iterator[str]:
        """The complete new lines, a part at a time; the files are closed between."""
        former = former_log(self._path)
        for path in (former, self._path):
            with contextlib.suppress(FileNotFoundError):
                number = path.stat().st_ino
                if path == former and self._file and number != self._file:
                    continue  # it was read before
                if number != self._file:
                    self._file, self._offset = number, 0
                yield from self._chunks_of(path)

    def _chunks_of(self, path: Path) -> Iterator[str]:
        while True:
            with path.open("rb") as file:
                if os.fstat(file.fileno()).st_ino != self._file:
                    return  # a new one was begun just now
                file.seek(self._offset)
                data = file.read(MAX_READ)
            # A line longer than MAX_READ is split; Podwire logs none.
            complete = data[: data.rfind(b"\n") + 1] or (data if len(data) == MAX_READ else b"")
            if not complete:
                return
            self._offset += len(complete)
            yield complete.decode("utf-8", "replace")


class LogLines:
    """The logs in a directory, including those that appear later, or one component's log."""

    def __init__(
        self, folder: Path, *, component: str | None = None, new_only: bool = False
    ) -> None:
        self._folder = folder
        self._pattern = f"{component or '*'}.log"
        self._logs: dict[Path, _Log] = {}
        if new_only:
            with contextlib.suppress(FileNotFoundError):  # the cluster is ending already
                for path in self._paths():
                    self._logs[path] = _Log(path, new_only=True)

    def _paths(self) -> list[Path]:
        """The logs there are; none if the directory has been removed."""
        try:
            return sorted(self._folder.glob(self._pattern))
        except FileNotFoundError:
            return []

    def read(self) -> Iterator[str]:
        """The lines written since the last call; read all of them before the next call."""
        return (printable(line, keep="\n\t") for _, _, line in self.entries())

    def entries(self) -> Iterator[Entry]:
        """Like ``read``, with the time of each line."""
        for path in self._paths():
            if path not in self._logs:
                self._logs[path] = _Log(path)
        return by_time(log.read() for log in self._logs.values())


def by_time(logs: Iterable[Iterable[Entry]]) -> Iterator[Entry]:
    """Merge logs that are each in order of time."""
    return iter(heapq.merge(*logs, key=lambda entry: entry[:2]))
