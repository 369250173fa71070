"""``signal``, with the ``setitimer`` that interrupts slow regular expressions.

A browser has no CPU timer, so this one follows the wall clock.
"""

from __future__ import annotations

import importlib
import signal as _original
from typing import Any, Final

from podwire.emulator.base.errors import UsageError

# The loader registers this module.
_timer: Final[Any] = importlib.import_module("interval_timer")


def __getattr__(name: str) -> Any:
    return getattr(_original, name)


def setitimer(which: int, seconds: float, interval: float = 0) -> None:
    """Raise SIGVTALRM after ``seconds`` and then at each ``interval``; 0 stops the timer."""
    if which != _original.ITIMER_VIRTUAL:
        raise UsageError("this timer is not available in the browser")
    _timer.set(int(_original.SIGVTALRM), seconds, interval)
