"""A journal with a copy in a file, so that it survives a restart of the control plane.

Each entry is appended without waiting for the disk, and the file is rewritten when it has grown
too long.  It is read at the first use, not at the start.  No failure of the file is an error of a
request: the entries stay in memory, and the rewrite is retried with back-off and at shutdown.  If
the process exits before that succeeds, a ``GapMarker`` lets the next one report the loss.
"""

from __future__ import annotations

import contextlib
import logging
import os
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.journal.core.lines import Contents, file_of, line_of, parse_file
from podwire.agents.apiserver.journal.core.log import MAX_BYTES, Journal
from podwire.agents.apiserver.journal.gap_marker import GapMarker
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from podwire.agents.apiserver.journal.core.entries import Entry

MAX_FILE_BYTES: Final = 3 * MAX_BYTES
# Each attempt encodes the whole journal, which is too slow to do for each entry.
RETRY: Final = BackoffPolicy(initial_s=0.25, max_s=5.0)
_log: Final = logging.getLogger("podwire.journal")


class StoredJournal(Journal):
    """The journal in ``path``, which only its owner can read.

    ``call_later`` schedules the retries of a failed write; without it, only ``flush`` retries.
    """

    def __init__(
        self, path: Path, call_later: Callable[[float, Callable[[], None]], object] | None = None
    ) -> None:
        super().__init__()
        self._path = path
        self._call_later = call_later
        self._is_loaded = False
        # None if the file has to be written again, because it is missing, damaged or out of date.
        self._file_bytes: int | None = None
        # Of consecutive rewrites.
        self._failures = 0
        # The entries that the file neither has nor counts as lost.
        self._gap = 0
        self._gap_marker = GapMarker(path)

    def entries(self) -> list[Entry]:
        """See ``Journal``."""
        self._load()
        return super().entries()

    def dropped(self) -> int:
        """See ``Journal``."""
        self._load()
        return super().dropped()

    def unsaved(self) -> int:
        """See ``Journal``."""
        self._load()
        return super().unsaved()

    def add(self, entry: Entry) -> None:
        """See ``Journal``."""
        self._load()
        super().add(entry)
        if self._append(line_of(entry)):
            return
        self._gap += 1
        if self._failures:
            self._gap_marker.record(self._gap)
        else:
            self._save()

    def forget(self, is_unwanted: Callable[[Entry], bool]) -> None:
        """See ``Journal``."""
        self._load()
        super().forget(is_unwanted)
        if not self._failures:
            self._save()

    def flush(self) -> None:
        """See ``Journal``."""
        if self._failures and not self._rewrite():
            _log.warning("the journal in %s lacks %d of the changes", self._path, self._gap)

    def _load(self) -> None:
        # The next rewrite tries again, and logs the error.
        with contextlib.suppress(OSError):
            self._merge_file()

    def _merge_file(self) -> None:
        """Put the file's entries before those in memory, once; raises OSError."""
        if self._is_loaded:
            return
        stored = parse_file(self._read())
        self._is_loaded = True
        lost = self._gap_marker.adopt()
        self._gap += lost
        self._unsaved = stored.unsaved + lost
        self._dropped += stored.dropped + lost
        newer = super().entries()
        super().forget(lambda entry: True)
        for entry in (*stored.entries, *newer):
            super().add(entry)

    def _read(self) -> bytes:
        """Return the file's content; raises OSError if a later attempt may succeed."""
        try:
            with open(self._path, "rb", opener=_open_without_blocking) as file:
                return file.read(MAX_FILE_BYTES) or b""
        except FileNotFoundError:
            return b""
        except (PermissionError, IsADirectoryError) as error:
            _log.warning("cannot read the journal of changes in %s: %s", self._path, error.strerror)
            return b""

    def _append(self, line: bytes) -> bool:
        """Return whether the file was up to date, and now has all of the line."""
        if self._file_bytes is None or self._file_bytes + len(line) > MAX_FILE_BYTES:
            return False
        try:
            descriptor = _open_without_blocking(self._path, os.O_WRONLY | os.O_APPEND)
            try:
                if os.write(descriptor, line) < len(line):
                    # A reader would count the partial line as a second lost entry.
                    os.ftruncate(descriptor, self._file_bytes)
                    return False
            finally:
                os.close(descriptor)
        except OSError:
            return False
        self._file_bytes += len(line)
        return True

    def _save(self) -> None:
        if not self._rewrite() and self._call_later is not None:
            self._call_later(RETRY.delay_s(self._failures), self._retry)

    def _retry(self) -> None:
        if self._failures:
            self._save()

    def _rewrite(self) -> bool:
        """Return whether the file is now up to date."""
        try:
            self._merge_file()
            data = file_of(Contents(self.entries(), self._dropped, self._unsaved))
            self._path.parent.mkdir(exist_ok=True)
            replace_file(self._path, data)
        except OSError as error:
            if not self._failures:
                reason = error.strerror
                _log.warning("cannot save the journal of changes in %s: %s", self._path, reason)
            self._failures += 1
            self._file_bytes = None
        else:
            if self._failures:
                _log.info("saved the journal of changes in %s again", self._path)
            self._failures = self._gap = 0
            self._file_bytes = len(data)
        self._gap_marker.record(self._gap)
        return not self._failures


def _open_without_blocking(path: Path | str, flags: int) -> int:
    """Open a file, which may be a FIFO."""
    return os.open(path, flags | os.O_NONBLOCK)
