"""Holds back the event loop's callbacks that belong to stopped served code.

Every step of a task and every timer passes through the loop's queue of ready callbacks, with the
context that identifies its pod.  While served code is stopped, a filtering queue replaces that
queue.  At all other times the loop is unchanged.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections import deque
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Hashable


class _Filter(deque[asyncio.Handle]):
    """A queue of ready callbacks that sets aside those whose owner is stopped."""

    def __init__(self, loop: asyncio.AbstractEventLoop, owner: contextvars.ContextVar[Any]) -> None:
        super().__init__()
        self._owner = owner
        # By identity: the callback of a file descriptor becomes ready repeatedly.
        self.held: dict[Hashable, dict[int, asyncio.Handle]] = {}
        # The loop has already counted the callbacks, so it gets a cancelled one instead.
        self._skipped = asyncio.Handle(int, (), loop, contextvars.Context())
        self._skipped.cancel()

    def popleft(self) -> asyncio.Handle:
        handle: Any = deque.popleft(self)
        held = self.held.get(handle._context.get(self._owner))
        if held is None:
            return handle  # type: ignore[no-any-return]
        held[id(handle)] = handle
        return self._skipped


def can_hold(loop: asyncio.AbstractEventLoop) -> bool:
    """Return whether ``loop`` is one of asyncio's, whose callbacks can be held back."""
    return isinstance(getattr(loop, "_ready", None), deque)


def hold(loop: Any, variable: contextvars.ContextVar[Any], owner: Hashable) -> None:
    """Stop running the callbacks in whose context ``variable`` is ``owner``."""
    if not isinstance(loop._ready, _Filter):
        _replace_queue(loop, _Filter(loop, variable))
    loop._ready.held.setdefault(owner, {})


def release(loop: Any, owner: Hashable) -> None:
    """Schedule the callbacks that were held back for ``owner``, in their original order."""
    ready = loop._ready
    if isinstance(ready, _Filter):
        ready.extend(ready.held.pop(owner, {}).values())
        if not ready.held:
            _replace_queue(loop, deque())


def _replace_queue(loop: Any, new: deque[asyncio.Handle]) -> None:
    # In this order, so that a callback that another thread adds in between is kept.
    old, loop._ready = loop._ready, new
    new.extendleft(reversed(old))
