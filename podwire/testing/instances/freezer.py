"""Holds back the event loop's callbacks that belong to stopped served code.

Every step of a task and every timer passes through the loop's queue of ready callbacks, with the
context that identifies its pod.  While served code is stopped, or the callbacks are observed, a
filtering queue replaces that queue.
"""

from __future__ import annotations

import asyncio
import contextvars
import weakref
from collections import Counter, deque
from typing import TYPE_CHECKING, Any

from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable


class _Filter(deque[asyncio.Handle]):
    """A queue of ready callbacks that sets aside those whose owner is stopped."""

    def __init__(self, loop: asyncio.AbstractEventLoop, owner: contextvars.ContextVar[Any]) -> None:
        super().__init__()
        self._owner = owner
        # By identity: the callback of a file descriptor becomes ready repeatedly.
        self.held: dict[Hashable, dict[int, asyncio.Handle]] = {}
        # The owners whose callbacks never run again.
        self.discarded: weakref.WeakSet[Any] = weakref.WeakSet()
        # How often each observer has been added.
        self.observers: Counter[Callable[[contextvars.Context], None]] = Counter()
        # The loop has already counted the callbacks, so it gets a cancelled one instead.
        self._skipped = asyncio.Handle(int, (), loop, contextvars.Context())
        self._skipped.cancel()

    def popleft(self) -> asyncio.Handle:
        handle: Any = deque.popleft(self)
        owner = handle._context.get(self._owner)
        if owner is not None and owner in self.discarded:
            owner.remains.add([handle])
            handle.cancel()  # the loop then stops watching the callback's file descriptor
            return self._skipped
        held = self.held.get(owner)
        if held is None:
            for observer in self.observers:
                observer(handle._context)
            return handle  # type: ignore[no-any-return]
        held[id(handle)] = handle
        return self._skipped


def can_hold(loop: asyncio.AbstractEventLoop) -> bool:
    """Return whether ``loop`` is one of asyncio's, whose callbacks can be held back."""
    return isinstance(getattr(loop, "_ready", None), deque)


def hold(loop: Any, variable: contextvars.ContextVar[Any], owner: Hashable) -> None:
    """Stop running the callbacks in whose context ``variable`` is ``owner``, if ``can_hold``."""
    if can_hold(loop):
        _filter_of(loop, variable).held.setdefault(owner, {})


def observe(
    loop: Any,
    variable: contextvars.ContextVar[Any],
    observer: Callable[[contextvars.Context], None],
) -> None:
    """Pass the context of each callback to ``observer``, just before the callback runs."""
    _filter_of(loop, variable).observers[observer] += 1


def stop_observing(loop: Any, observer: Callable[[contextvars.Context], None]) -> None:
    """Undo one call of ``observe``."""
    loop._ready.observers -= Counter([observer])
    _remove_unused_filter(loop)


def _remove_unused_filter(loop: Any) -> None:
    ready = loop._ready
    if not (ready.held or ready.discarded or ready.observers):
        _replace_queue(loop, deque())


def _filter_of(loop: Any, variable: contextvars.ContextVar[Any]) -> _Filter:
    if not isinstance(ready := loop._ready, _Filter):
        _replace_queue(loop, ready := _Filter(loop, variable))
    return ready


def release(loop: Any, owner: Hashable) -> None:
    """Schedule the callbacks that were held back for ``owner``, in their original order."""
    ready = getattr(loop, "_ready", None)
    if isinstance(ready, _Filter):
        ready.extend(ready.held.pop(owner, {}).values())
        _remove_unused_filter(loop)


def discard(loop: Any, variable: contextvars.ContextVar[Any], owner: Hashable) -> None:
    """Cancel the callbacks and timers of ``owner``, and all that are scheduled for it later."""
    for handle in callbacks(loop, variable, owner):
        handle.cancel()
    ready = _filter_of(loop, variable)
    ready.held.pop(owner, None)
    ready.discarded.add(owner)


def callbacks(loop: Any, variable: contextvars.ContextVar[Any], owner: Hashable) -> list[Any]:
    """Return the handles of the callbacks and timers of ``owner`` that have not run yet."""
    if not can_hold(loop):
        return []
    held = loop._ready.held.get(owner, {}) if isinstance(loop._ready, _Filter) else {}
    waiting = [*loop._ready, *loop._scheduled]
    return [*held.values(), *(each for each in waiting if each._context.get(variable) is owner)]


def tasks(loop: Any, variable: contextvars.ContextVar[Any], owner: Hashable) -> list[Any]:
    """Return the unfinished tasks of ``owner``; in virtual time, in the order of their creation."""
    found = (task for task in asyncio.all_tasks(loop) if task.get_context().get(variable) is owner)
    return sorted(found, key=hash)


def _replace_queue(loop: Any, new: deque[asyncio.Handle]) -> None:
    # In this order, so that a callback that another thread adds in between is kept.
    old = loop._ready
    assign("asyncio.BaseEventLoop: _ready", loop, new)
    new.extendleft(reversed(old))
