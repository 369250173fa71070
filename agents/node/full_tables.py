"""Reports kernel tables that are full, in the node's log and in ``podwire status``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.rate_limited_warnings import RateLimitedWarnings

if TYPE_CHECKING:
    import logging

    from podwire.emulator.net.stack.kernel import Kernel


class FullTables:
    """Logs each full table at most once a minute, and lists those of the last minute."""

    def __init__(self, kernel: Kernel, log: logging.Logger) -> None:
        self._clock = kernel.clock
        self._log = log
        self._warnings = RateLimitedWarnings()
        kernel.on_table_full = self._report

    def current(self) -> list[str]:
        """Return one line for each table that was full recently."""
        return self._warnings.current(self._clock())

    def _report(self, table: str, message: str) -> None:
        if line := self._warnings.add(table, message, self._clock()):
            self._log.warning("%s", line)
