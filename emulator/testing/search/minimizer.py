"""The one use of Hypothesis, an optional dependency."""

from __future__ import annotations

import random
import tempfile
from typing import TYPE_CHECKING, Any

import hypothesis
from hypothesis import configuration, strategies

if TYPE_CHECKING:
    from collections.abc import Callable


def minimize(last: int, accepts: Callable[[int], bool]) -> int:
    """Let Hypothesis generate and shrink the numbers up to ``last``, which must be accepted."""
    if not last:
        return 0
    errors: list[Exception] = []

    def condition(number: int) -> bool:
        try:
            return not errors and accepts(number)
        except Exception as error:  # Hypothesis would shrink it as another failure
            errors.append(error)
            return False

    settings = hypothesis.settings(
        database=None,
        deadline=None,
        max_examples=10_000,
        derandomize=False,
        phases=(hypothesis.Phase.generate, hypothesis.Phase.shrink),
        suppress_health_check=[*hypothesis.HealthCheck],
        verbosity=hypothesis.Verbosity.quiet,
    )
    home: Any = vars(configuration).get("__hypothesis_home_directory")
    with tempfile.TemporaryDirectory(prefix="podwire-hypothesis-") as folder:
        configuration.set_hypothesis_home_dir(folder)  # for its caches
        try:
            numbers = strategies.integers(0, last)
            return hypothesis.find(numbers, condition, settings=settings, random=random.Random(0))
        finally:
            configuration.set_hypothesis_home_dir(home)
            if errors:
                raise errors[0]
