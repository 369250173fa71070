"""Checks that a cluster's methods can work on the running event loop."""

from __future__ import annotations

import asyncio
import sys
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_warnings import issue_warning

USE_ASYNCIO: Final = "with anyio, let the fixture anyio_backend return 'asyncio'"
FROZEN: Final = (
    "freezegun has stopped the event loop's clock, so every timeout and retry waits forever: pass "
    'real_asyncio=True or tick=True to freeze_time, or use time="virtual"'
)


def running_loop() -> asyncio.AbstractEventLoop:
    """Return asyncio's running loop; raise UsageError under another library, such as trio."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise UsageError(
            f"Cluster needs asyncio's event loop, and does not support trio: {USE_ASYNCIO}"
        ) from None


def warn_if_frozen() -> None:
    """Warn if freezegun has stopped the event loop's clock.

    The warning may be raised as an error, so call this before an operation changes anything.
    """
    ticks = getattr(sys.modules.get("freezegun.api"), "tick_flags", None)
    if not ticks or ticks[-1]:
        return
    loop = asyncio._get_running_loop()
    if loop is None or type(loop).time is asyncio.BaseEventLoop.time:
        # Not an error, because a test that needs no timer passes, and any other does not end.
        issue_warning(FROZEN)
