"""The sending window of a bulk transfer, which fills a narrow link's queue as TCP does."""

from __future__ import annotations

import itertools

# A transfer offers a full-size packet this often, which is more than any narrow link carries.
INTERVAL_S = 0.02
# A packet without an acknowledgment leaves the window after this time.
LOST_AFTER_S = 3.0


class Window:
    """The packets of one transfer that are under way."""

    def __init__(self) -> None:
        self._numbers = itertools.count()
        self._sent_at: dict[int, float] = {}

    def next_packet(self, size: float, now: float) -> int | None:
        """Return the number of a further packet, or None if ``size`` packets are under way."""
        self._sent_at = {n: at for n, at in self._sent_at.items() if now - at < LOST_AFTER_S}
        if len(self._sent_at) >= size:
            return None
        number = next(self._numbers)
        self._sent_at[number] = now
        return number

    def acknowledge(self, number: int) -> None:
        """Make room for another packet."""
        self._sent_at.pop(number, None)
