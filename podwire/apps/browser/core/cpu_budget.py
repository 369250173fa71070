"""Charges a simulation for its work, so that a busy program cannot stop the virtual clock.

Computation takes no virtual time, and a request only a fraction of a millisecond.  One second of
``while true; do wget …; done`` would therefore take the browser half a minute.  With a budget, the
cluster behaves like a host with one slow CPU: short bursts are free, and under a lasting load each
callback of the event loop takes time.  Callbacks are counted instead of measured, so that a run
does not depend on the speed of the computer.
"""

from __future__ import annotations

from typing import Final

# A callback takes a browser 0.3 to 0.6 ms.
CALLBACKS_PER_S: Final = 800
# What the daemons of one idle machine need at most.
CALLBACKS_PER_MACHINE_S: Final = 70
# Unused time is saved up to this limit, which is enough to start twenty pods without a delay.
MAX_CREDIT_S: Final = 4.0


class CpuBudget:
    """A token bucket of CPU time."""

    def __init__(self, machines: int) -> None:
        self._callback_s = 1 / (CALLBACKS_PER_S + CALLBACKS_PER_MACHINE_S * machines)
        self._credit_s = MAX_CREDIT_S

    def delay_s(self, callbacks: int) -> float:
        """Return the time that must pass before so many callbacks can run."""
        return max(callbacks * self._callback_s - self._credit_s, 0.0)

    def spend(self, callbacks: int, waited_s: float) -> None:
        """Record that so many callbacks run, after the clock has moved by ``waited_s``."""
        credit_s = self._credit_s + waited_s - callbacks * self._callback_s
        self._credit_s = min(credit_s, MAX_CREDIT_S)
