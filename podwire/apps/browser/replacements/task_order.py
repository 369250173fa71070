"""Extends the portable order of ``base/task_order.py`` to ``asyncio.gather``.

Python's ``gather`` takes a finished future's result immediately, but stored sessions depend on an
order in which other tasks run first.  No user's Python code runs in a session, so ``install``
replaces the function for all callers.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Awaitable


def _gather(*awaitables: Awaitable[Any], return_exceptions: bool = False) -> asyncio.Future[Any]:
    pending = (
        asyncio.wait_for(each, None) if asyncio.isfuture(each) and each.done() else each
        for each in awaitables
    )
    return asyncio.tasks.gather(*pending, return_exceptions=return_exceptions)


def install() -> None:
    """Change asyncio, in an interpreter that runs nothing but sessions."""
    vars(asyncio).update(gather=_gather)
