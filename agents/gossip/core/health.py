"""Lifeguard's local health: how much this member trusts its own failure detection."""

from __future__ import annotations

from typing import Final

# memberlist's AwarenessMaxMultiplier less one.
WORST: Final = 7


class Health:
    """``score`` is 0 when healthy; each point gives a probed member one more interval to respond.

    Unless ``is_enabled``, the score stays 0, as in plain SWIM.
    """

    def __init__(self, score: int = 0, *, is_enabled: bool = True) -> None:
        self._worst = WORST if is_enabled else 0
        self.score = min(self._worst, score)

    def worsen(self, points: int) -> None:
        """This member missed something that others did not."""
        self.score = min(self._worst, self.score + points)

    def improve(self) -> None:
        """A probe was answered."""
        self.score = max(0, self.score - 1)
