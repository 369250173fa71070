"""The number of examples of a property test, depending on ``--hypothesis-profile``."""

from __future__ import annotations

from hypothesis import settings

# Hypothesis' own number, that of the profile for a whole run.
USUAL = 100


def examples(number: int) -> int:
    """``number`` in a whole run, the same share of the profile's examples in a quick one."""
    return max(1, number * settings().max_examples // USUAL)
