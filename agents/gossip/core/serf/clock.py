"""Lamport's clock, which orders events without a common time."""

from __future__ import annotations


class LamportClock:
    """A counter that gives each event a later time than the events that caused it."""

    def __init__(self) -> None:
        self.time = 1

    def witness(self, time: int) -> None:
        """Advance the clock past the ``time`` of an event from another member."""
        self.time = max(self.time, time + 1)

    def next(self) -> int:
        """Return the time for a new local event."""
        time = self.time
        self.time += 1
        return time
