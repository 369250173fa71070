"""The time that work takes in a production cluster, and would not take in virtual time; pure.

"Delays of production" in docs/testing-reference.md has the sources of the ranges.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import random
    from collections.abc import Generator


class Delay(NamedTuple):
    """The range of one kind of delay."""

    min_s: float
    max_s: float


# From the kubelet's first sight of a pod to its sandbox.
POD_START: Final = Delay(0.5, 2.0)
# From a change of an EndpointSlice to the rules of one node.
ENDPOINTS_UPDATE: Final = Delay(0.1, 1.0)


class Delays:
    """Draws the delays of one simulation, which are 0 outside the blocks of ``enabled``."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._open_blocks = 0

    @contextlib.contextmanager
    def enabled(self) -> Generator[None]:
        """Draw delays during a block; blocks may overlap."""
        self._open_blocks += 1
        try:
            yield
        finally:
            self._open_blocks -= 1

    def draw_s(self, delay: Delay) -> float:
        """Return how long the next piece of work takes."""
        return self._rng.uniform(*delay) if self._open_blocks else 0.0
