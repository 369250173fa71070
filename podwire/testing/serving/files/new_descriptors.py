"""Finds the descriptors that have been opened since the last check, with one system call.

``poll`` reports each number that is not open, and costs a fraction of listing ``/proc/self/fd``.  A
new descriptor gets the lowest free number, so it suffices to poll up to a few free ones.
"""

from __future__ import annotations

import contextvars
import os
import select
from typing import Any, Final

from podwire.emulator.base.files.descriptors import DESCRIPTORS
from podwire.testing.serving.files.descriptors import file_id

# How many free numbers are polled at least.  Code may close files below one that it keeps.
MIN_FREE: Final = 16


class NewDescriptors:
    """Any thread may call its methods.  It needs Linux."""

    def __init__(self) -> None:
        listed = map(int, os.listdir(DESCRIPTORS))
        self._known = {number for number in listed if file_id(number) is not None}
        self._count = MIN_FREE
        self._last_events: list[tuple[int, int]] | None = None
        # The unused poll objects and their sizes; two threads cannot share one.
        self._pollers: list[tuple[Any, int]] = []

    def note_opened(self, number: int) -> None:
        """Do not report a descriptor whose origin is known."""
        self._known.add(number)
        self._last_events = None

    def note_closed(self, number: int) -> None:
        """Report the next descriptor with this number, even if no check finds the number free."""
        self._known.discard(number)
        self._last_events = None

    def check(self) -> set[int]:
        """Return the numbers of the new descriptors."""
        new: set[int] = set()
        while True:
            count = self._count
            events = self._poll(count)
            if events == self._last_events:
                return new
            free = {number for number, event in events if event & select.POLLNVAL}
            # Another thread may have reused a number since the call.
            self._known -= {number for number in self._known & free if file_id(number) is None}
            new |= set(range(count)) - free - self._known
            self._known |= new
            limit = os.sysconf("SC_OPEN_MAX")
            if len(free) >= MIN_FREE or count >= limit:
                self._last_events = events
                return new
            self._count, self._last_events = min(count + MIN_FREE, limit), None

    def _poll(self, count: int) -> list[tuple[int, int]]:
        try:
            poller, size = self._pollers.pop()
        except IndexError:
            poller, size = contextvars.Context().run(select.poll), 0  # pods get a substitute
        for number in range(size, count):
            poller.register(number, 0)
        events: list[tuple[int, int]] = poller.poll(0)
        self._pollers.append((poller, max(size, count)))
        return events
