"""Extends the portable order of ``base/task_order.py`` to asyncio's own functions.

A session that a browser's Python has recorded must replay under the one that a teacher has.  No
user's Python code runs in a session, so these functions can change for all callers:

- ``asyncio.wait_for`` becomes the portable one.
- Since 3.12, ``asyncio.gather`` takes a finished future's result immediately.  Here it gets none.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.task_order import wait_for

if TYPE_CHECKING:
    from collections.abc import Awaitable


def _gather(*awaitables: Awaitable[Any], return_exceptions: bool = False) -> asyncio.Future[Any]:
    pending = (
        wait_for(each, None) if asyncio.isfuture(each) and each.done() else each
        for each in awaitables
    )
    return asyncio.tasks.gather(*pending, return_exceptions=return_exceptions)


def install() -> None:
    """Change asyncio, in an interpreter that runs nothing but sessions."""
    vars(asyncio).update(wait_for=wait_for, gather=_gather)
