"""A small file of state that must survive a restart of its process."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    import logging
    from pathlib import Path

# A full disk may have space again at any time; noticing it within seconds is enough.
RETRY_S: Final = 1.0


class KeptFile:
    """Replaced whole at each change; if that fails, the newest text is written later."""

    def __init__(self, path: Path, log: logging.Logger) -> None:
        self.path = path
        self._log = log
        self._retry: asyncio.TimerHandle | None = None

    def write(self, text: str) -> None:
        """Keep this text.  A failure is logged, and tried again as long as this process lives."""
        is_known = self._retry is not None
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.path, text.encode())
        except OSError as error:
            if not is_known:
                why = linux.reason(error)
                self._log.error("cannot write %s: %s; retrying", self.path, why)
            self._retry = asyncio.get_running_loop().call_later(RETRY_S, self.write, text)
