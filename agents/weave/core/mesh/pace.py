"""Rate limit on inbound connections, so that a burst does not starve existing peers."""

from __future__ import annotations

import math
from typing import Final

# Burst size and refill interval: upstream's acceptMaxTokens and acceptTokenDelay.
AT_ONCE: Final = 20
EVERY_S: Final = 0.05


class Pace:
    """Gives each connection the moment at which its turn comes."""

    def __init__(self) -> None:
        self._next = -math.inf

    def delay(self, now: float) -> float:
        """Seconds that the connection that has come ``now`` waits."""
        self._next = max(self._next, now - AT_ONCE * EVERY_S) + EVERY_S
        return max(0.0, self._next - now)
