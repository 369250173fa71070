"""Recognizes the probes that the emulator sends as samples, by their random identifiers (pure)."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.trace import matches_any

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.stack.trace import TraceFilter

# The latest ones are kept.
MAX_SAMPLES: Final = 4096
# Samples are sent right after they are marked.  This leaves time for slow links.
LIFETIME_S: Final = 30.0


class ProbeSamples:
    """The samples that a trace or a diagnosis has recently marked."""

    def __init__(self) -> None:
        self._marks: deque[tuple[float, TraceFilter]] = deque(maxlen=MAX_SAMPLES)

    def mark(self, filters: Iterable[TraceFilter], now: float) -> None:
        """Remember the probes that these filters match."""
        self._marks.extend((now + LIFETIME_S, each) for each in filters)

    def includes(self, packet: bytes, now: float) -> bool:
        """Return whether an IP packet is a sample, its reply, or an ICMP error about it."""
        while self._marks and self._marks[0][0] <= now:
            self._marks.popleft()
        return bool(self._marks) and matches_any((each for _, each in self._marks), packet)
