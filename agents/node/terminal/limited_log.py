"""A log that omits and counts the entries beyond its rate limit."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    import logging

# The OPENs and UPDATEs of a sixth node fit into one period.  Much more cannot be read.
MAX_LINES: Final = 30
PERIOD_S: Final = 2.0
# Peers choose their own names, which can be as long as a datagram.
MAX_LINE_CHARS: Final = 300


class LimitedLog:
    """Logs about ``MAX_LINES`` lines in a period; ``noun`` names an entry in the count."""

    def __init__(self, log: logging.Logger, noun: str) -> None:
        self._log = log
        self._noun = noun
        self._written = 0
        self._omitted = 0

    def write(self, *lines: str) -> None:
        """Log all lines of one entry, or none."""
        if self._written >= MAX_LINES:
            self._omitted += 1
            return
        if not self._written:
            asyncio.get_running_loop().call_later(PERIOD_S, self._end_period)
        self._written += len(lines)
        for line in lines:
            ellipsis = "…" if len(line) > MAX_LINE_CHARS else ""
            self._log.info("%s%s", printable(line[:MAX_LINE_CHARS]), ellipsis)

    def _end_period(self) -> None:
        if self._omitted:
            omitted = counted(self._omitted, self._noun)
            self._log.info("omitted %s in the last %g s", omitted, PERIOD_S)
        self._written = self._omitted = 0
