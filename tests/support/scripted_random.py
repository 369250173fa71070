"""A source of random numbers whose values a test chooses."""

from __future__ import annotations

# The largest difference that a test treats as "just below" a threshold.
TINY = 1e-9


class Script:
    """Returns the given numbers, and then ``rest``; without that, a further draw fails."""

    def __init__(self, *numbers: float, rest: float | None = None) -> None:
        self.unused = [*numbers]
        self.rest = rest
        self.draws = 0

    def __call__(self) -> float:
        self.draws += 1
        if self.unused:
            return self.unused.pop(0)
        assert self.rest is not None, "more numbers were drawn than expected"
        return self.rest


def nth(index: int, count: int) -> float:
    """Return the number that picks the choice with an index out of ``count``."""
    return (index + 0.5) / count
