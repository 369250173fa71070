"""Small random delays, with which the seed decides the races of a simulation."""

from __future__ import annotations

import random
from typing import Final

# Below the resolution of the event loop's clock: such a delay only orders simultaneous events.
TIE_S: Final = 5e-10
# An iteration of a busy event loop takes this part of the limit.
ITERATION_SHARE: Final = 0.05


class Jitter:
    """Adds nothing until ``set`` is called."""

    def __init__(self) -> None:
        self._uniform = random.Random(0).random
        self._limit_s = 0.0
        self._socket_limit_s = 0.0
        # For each pair of hosts, until when the last packet is delayed.
        self._busy_until: dict[tuple[str, str], float] = {}

    def set(self, limit_us: int | None, rng: random.Random) -> None:
        """Set the longest delay; 0 only orders simultaneous arrivals, and None does nothing."""
        self._uniform = rng.random
        self._limit_s = (limit_us or 0) / 1e6
        self._socket_limit_s = 0.0 if limit_us is None else max(self._limit_s, TIE_S)

    def socket_s(self) -> float:
        """Return the time until a program notices a change of one of its connections."""
        return self._socket_limit_s and self._socket_limit_s * self._uniform()

    def link_s(self, source: str, destination: str, now: float) -> float:
        """Return the added latency of a packet, which does not overtake an earlier one."""
        if not self._limit_s:
            return 0.0
        earlier = self._busy_until.get((source, destination), 0.0)
        until = max(earlier, now + self._limit_s * self._uniform())
        self._busy_until[source, destination] = until
        return until - now

    def loop_s(self, timeout: float) -> float:
        """Return how much longer than ``timeout`` the event loop takes for an iteration."""
        if not self._limit_s:
            return 0.0
        return self._limit_s * (self._uniform() if timeout > 0 else ITERATION_SHARE)
