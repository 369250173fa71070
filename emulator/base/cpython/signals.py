"""Saves each process a millisecond when asyncio begins to handle signals."""

from __future__ import annotations

import functools
import signal


def remember_signals() -> None:
    """Find out which signals there are, once for this process and all that it forks.

    asyncio asks for each handler, and half of the numbers have no name, which Python learns by an
    exception for each.
    """
    if not hasattr(signal.valid_signals, "cache_info"):
        signal.valid_signals = functools.cache(signal.valid_signals)
    signal.valid_signals()
