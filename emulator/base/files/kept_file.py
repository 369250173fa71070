"""A small file of state that must survive a restart of its process."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.files.disk_errors import is_host_limit
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    import logging
    from pathlib import Path

# A full disk may have space again at any time; noticing it within seconds is enough.
RETRY_S: Final = 1.0


class KeptFile:
    """Replaced whole at each change; if that fails, the newest text is written later."""

    def __init__(self, path: Path, log: logging.Logger, mode: int = 0o600) -> None:
        self.path = path
        self._mode = mode
        self._log = log
        self._retry: asyncio.TimerHandle | None = None

    def write(self, text: str) -> None:
        """Keep this text.  A failure is logged, and tried again as long as this process lives."""
        self._write(text, replaces=True)

    def write_default(self, text: str) -> None:
        """Like ``write``, unless the file exists: the user may have edited it.

        Raises OSError if the host's disk is full, so that a new machine does not start incomplete.
        """
        self._write(text, replaces=False)

    def _write(self, text: str, *, replaces: bool) -> None:
        is_known = self._retry is not None
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        try:
            if replaces or not self.path.is_file():
                self.path.parent.mkdir(parents=True, exist_ok=True)
                replace_file(self.path, text.encode(), self._mode)
        except OSError as error:
            if not is_known:
                if not replaces and is_host_limit(error):
                    raise
                why = linux.reason(error)
                self._log.error("cannot write %s: %s; retrying", self.path, why)
            again = self.write if replaces else self.write_default
            self._retry = asyncio.get_running_loop().call_later(RETRY_S, again, text)
