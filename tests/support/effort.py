"""The number of examples of a property test, depending on ``--hypothesis-profile``."""

from __future__ import annotations

from hypothesis import settings

# Hypothesis' default, which the profile "whole" uses.
USUAL = 100


def examples(number: int) -> int:
    """Return ``number`` in a full run, and a proportional share in a quick one."""
    return max(1, number * settings().max_examples // USUAL)


def is_thorough() -> bool:
    """Return whether this run includes repetitions, as that of ``make thorough`` does."""
    return settings().max_examples >= USUAL
