"""Makes tasks run in the same order in every version of Python.

A session that a browser's Python has recorded must replay under the one that a teacher has.  Any
difference in the order of two requests changes the random numbers after it, such as the name of a
pod, and a command with the old name then fails.  The versions differ in these places:

- Since 3.12, aiohttp starts its tasks eagerly.  Here it never does.
- Before 3.12, ``asyncio.wait_for`` runs its argument in a task of its own.  Here it never does.
- Since 3.12, ``asyncio.gather`` takes a finished future's result immediately.  Here it gets none.
"""

from __future__ import annotations

import asyncio
import importlib
import sys
from typing import TYPE_CHECKING, Any, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable

T = TypeVar("T")

_EAGER_MODULES: Final = ("client_reqrep", "client_ws", "connector", "web_protocol", "web_ws")


class _OldestSys:
    """The module ``sys``, with the last version that has no eager tasks."""

    version_info = (3, 11, 0)

    def __getattr__(self, name: str) -> Any:
        return getattr(sys, name)


async def _wait_for(awaitable: Awaitable[T], timeout: float | None) -> T:
    async with asyncio.timeout(timeout):
        return await awaitable


def _gather(*awaitables: Awaitable[Any], return_exceptions: bool = False) -> asyncio.Future[Any]:
    pending = (
        _wait_for(each, None) if asyncio.isfuture(each) and each.done() else each
        for each in awaitables
    )
    return asyncio.tasks.gather(*pending, return_exceptions=return_exceptions)


def install() -> None:
    """Change asyncio and aiohttp, in an interpreter that runs nothing but sessions."""
    for name in _EAGER_MODULES:
        vars(importlib.import_module(f"aiohttp.{name}"))["sys"] = _OldestSys()
    vars(asyncio).update(wait_for=_wait_for, gather=_gather)
