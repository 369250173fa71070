"""Derives the randomness of simulated code from a seed."""

from __future__ import annotations

import contextlib
import random
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator


@contextlib.contextmanager
def seeded_random(seed: int) -> Generator[None]:
    """Seed the functions of ``random``, and restore their state afterwards."""
    state = random.getstate()
    random.seed(seed)
    try:
        yield
    finally:
        random.setstate(state)
