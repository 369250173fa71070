"""The kernel's log of one node, which ``dmesg`` prints; all namespaces share it."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

# Records that are kept, about as many as fit into Linux's default buffer of 128 KiB.
MAX_RECORDS: Final = 2048
# Characters of one record (PRINTKRB_RECORD_MAX).
MAX_TEXT: Final = 1024
# net.core.message_cost and net.core.message_burst.
RATE_INTERVAL_S: Final = 5.0
RATE_BURST: Final = 10
# Log levels (linux/kern_levels.h).
ERR: Final = 3
WARNING: Final = 4
NOTICE: Final = 5
INFO: Final = 6
DEBUG: Final = 7


class LogRecord(NamedTuple):
    """One line; ``uptime_s`` counts from the start of the kernel."""

    number: int
    uptime_s: float
    level: int
    text: str


class KernelLog:
    """A ring buffer of messages; each of ``watchers`` is called after a message is added."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self.booted_at = clock()
        self.watchers: list[Callable[[], None]] = []
        self.written = 0
        self.is_muted = False
        self._records: deque[LogRecord] = deque(maxlen=MAX_RECORDS)
        self._cleared = 0
        self._interval_ends_at = self.booted_at
        self._allowed = 0
        self._suppressed = 0

    def write(self, text: str, level: int = WARNING) -> None:
        """Add a message (printk)."""
        if self.is_muted:
            return
        uptime_s = self._clock() - self.booted_at
        self._records.append(LogRecord(self.written, uptime_s, level, text[:MAX_TEXT]))
        self.written += 1
        for watcher in self.watchers:
            watcher()

    def ratelimit(self) -> bool:
        """Report whether a message about a packet may be written now (net_ratelimit)."""
        if self.is_muted:
            return False
        now = self._clock()
        if now >= self._interval_ends_at:
            if self._suppressed:
                self.write(f"net_ratelimit: {self._suppressed} callbacks suppressed")
            self._interval_ends_at = now + RATE_INTERVAL_S
            self._allowed, self._suppressed = RATE_BURST, 0
        if not self._allowed:
            self._suppressed += 1
            return False
        self._allowed -= 1
        return True

    def write_limited(self, text: str, level: int = WARNING) -> None:
        """Add a message unless the rate limit is exceeded (net_warn_ratelimited)."""
        if self.ratelimit():
            self.write(text, level)

    def records(self, since: int | None = None) -> list[LogRecord]:
        """Return the records from number ``since`` on; by default, since the last ``clear``."""
        first = self._cleared if since is None else since
        return [record for record in self._records if record.number >= first]

    def clear(self) -> None:
        """Hide the present records from later readers."""
        self._cleared = self.written
