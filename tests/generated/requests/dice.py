"""Random choices, of which a careless client gets some wrong."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

_CARELESS_SHARE: Final = 0.6


class Dice(random.Random):
    """The source of one case."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._is_careless = self.chance(_CARELESS_SHARE)

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def slips(self, probability: float) -> bool:
        """Return whether to make a mistake here."""
        return self._is_careless and self.chance(probability)

    def weighted[T](self, weights: dict[T, int]) -> T:
        return self.choices(list(weights), list(weights.values()))[0]

    def some[T](self, values: Sequence[T], probability: float) -> list[T]:
        return [value for value in values if self.chance(probability)]
