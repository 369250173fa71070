"""Fixes the order of a simulated cluster's tasks, on which seeds, replay files and sessions depend.

Any difference in the order of two requests changes the random numbers after it, such as the name of
a pod or the packets that a link loses.  This portable order differs from Python's in two places:

- aiohttp never starts its tasks eagerly.
- ``asyncio.gather`` returns immediately if all of its tasks have finished.  Where they may have,
  the cluster's code calls ``join``, which lets other tasks run.

The running loop decides which code gets the portable order.  All other code, and every other kind
of loop, keeps Python's.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import sys
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    import selectors


# These compare ``sys.version_info`` whenever they start a task; aiohttp has no setting for it.
_EAGER_MODULES: Final = ("client_reqrep", "client_ws", "connector", "web_protocol", "web_ws")
_LAST_WITHOUT_EAGER_TASKS: Final = (3, 11, 0)


class PortableOrderLoop(asyncio.SelectorEventLoop):
    """A loop that runs its tasks in the portable order."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        super().__init__(selector)
        _adapt_aiohttp()

    def uses_portable_order(self) -> bool:
        """Return whether the calling code gets the portable order."""
        return True


async def join(*tasks: asyncio.Future[Any]) -> None:
    """Wait until the tasks have finished, and discard their results and exceptions."""
    finished = asyncio.gather(*tasks, return_exceptions=True)
    if tasks and finished.done() and _is_portable():
        # As for unfinished tasks: one iteration for their callbacks, and one to wake the caller.
        await asyncio.sleep(0)
        await asyncio.sleep(0)
    await finished


def _is_portable() -> bool:
    loop = asyncio._get_running_loop()
    return isinstance(loop, PortableOrderLoop) and loop.uses_portable_order()


class _SysOfAiohttp:
    """The module ``sys``, which in the portable order has a version without eager tasks."""

    @property
    def version_info(self) -> tuple[object, ...]:
        return _LAST_WITHOUT_EAGER_TASKS if _is_portable() else sys.version_info

    def __getattr__(self, name: str) -> Any:
        return getattr(sys, name)


@functools.cache
def _adapt_aiohttp() -> None:
    """Give aiohttp a ``sys`` that disables its eager tasks in the portable order.

    This is never undone, because it has no effect outside a ``PortableOrderLoop``.
    """
    for name in _EAGER_MODULES:
        vars(importlib.import_module(f"aiohttp.{name}"))["sys"] = _SysOfAiohttp()
