"""Exponential backoff.  It only computes delays; the caller sleeps or sets a timer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import random

# Keeps a day of failures from overflowing a float; every policy reaches its maximum much earlier.
_MAX_EXPONENT: Final = 64


class Jitter(NamedTuple):
    """Multiplies a delay by a random factor from ``least`` to ``least + spread``."""

    least: float
    spread: float


class BackoffPolicy(NamedTuple):
    """Delays that grow by ``factor`` from ``initial_s`` to ``max_s``, before jitter."""

    initial_s: float
    max_s: float
    factor: float = 2.0
    jitter: Jitter | None = None

    def delay_s(self, failures: int) -> float:
        """Return the delay after ``failures`` consecutive failures, which is at least one."""
        return min(self.initial_s * self.factor ** min(failures - 1, _MAX_EXPONENT), self.max_s)

    def after(self, previous_s: float) -> float:
        """Return the delay that follows ``previous_s``; the first one follows 0."""
        return min(max(previous_s * self.factor, self.initial_s), self.max_s)


class Backoff:
    """The delays of one series of failures; call ``reset`` after a success.

    With jitter, each delay draws one number from ``rng``.  Without ``rng``, delays are exact.
    """

    __slots__ = ("_policy", "_previous_s", "_rng")

    def __init__(self, policy: BackoffPolicy, rng: random.Random | None = None) -> None:
        self._policy = policy
        self._rng = rng
        self._previous_s = 0.0

    def next_delay_s(self) -> float:
        """Count a failure, and return the seconds to wait before the next attempt."""
        delay_s = self._previous_s = self._policy.after(self._previous_s)
        jitter = self._policy.jitter
        if jitter is None or self._rng is None:
            return delay_s
        return delay_s * (jitter.least + jitter.spread * self._rng.random())

    def reset(self) -> None:
        """Forget the failures."""
        self._previous_s = 0.0
