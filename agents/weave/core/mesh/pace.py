"""Rate limit on inbound connections, so that a burst does not starve existing peers."""

from __future__ import annotations

import math
from typing import Final

# Burst size and refill interval: upstream's acceptMaxTokens and acceptTokenDelay.
AT_ONCE: Final = 20
EVERY_S: Final = 0.05


class Pace:
    """Assigns each inbound connection the time at which it is admitted."""

    def __init__(self) -> None:
        self._next = -math.inf

    def delay(self, now: float) -> float:
        """Return the seconds that a connection must wait if it arrives ``now``."""
        self._next = max(self._next, now - AT_ONCE * EVERY_S) + EVERY_S
        return max(0.0, self._next - now)
