"""Records what served code holds, so that it can be released without running that code.

Pods share objects with the test and with their own later instances: module-level locks, for
example, or those of ``logging``.  A real restart would create these objects again, unlocked.

A semaphore that others release without acquiring it counts events, and is left alone unless it is
used in ``with``.  A native reentrant lock with ``_is_owned``, such as h5py's, is released for the
pod's threads, but not for its coroutines.
"""

from __future__ import annotations

import _thread
import weakref
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Hashable


@dataclass
class _Holding:
    # Returns the object, or None if it has been freed.
    target: Callable[[], Any]
    owner: object
    # The thread that acquired it, which may still use it after a crash in real time.
    thread: int
    release: Callable[[Any], object]
    count: int = 0


def _reference_to(target: object, on_free: Callable[[], object]) -> Callable[[], Any]:
    """Return a weak reference, or a strong one if the object's ``__slots__`` allow no other.

    The connections of redis-py 4 are such objects.  They stay until their owner has ended.
    """
    try:
        return weakref.ref(target, lambda _: on_free())
    except TypeError:
        return lambda: target


class Holdings:
    """Who holds which object, and how often.  Any thread may call the methods.

    Objects are referred to weakly, so the table is never larger than the program's own data.
    ``share`` distinguishes the holders of an object that can have several.
    """

    def __init__(self) -> None:
        self._entries: dict[tuple[int, Hashable], _Holding] = {}

    def add(
        self, target: object, owner: object, release: Callable[[Any], object], share: Hashable = ()
    ) -> None:
        """Record that ``owner`` has acquired an object, which ``release(target)`` reverts."""
        key, entries = (id(target), share), self._entries
        holding = entries.get(key)
        if holding is None or holding.owner is not owner:
            reference = _reference_to(target, on_free=lambda: entries.pop(key, None))
            holding = entries[key] = _Holding(reference, owner, _thread.get_ident(), release)
        holding.count += 1

    def remove(self, target: object, share: Hashable = ()) -> bool:
        """Record one release; return whether the object was held."""
        key = id(target), share
        holding = self._entries.get(key)
        if holding is None:
            return False
        holding.count -= 1
        if holding.count <= 0:
            self._entries.pop(key, None)
        return True

    def release(self, owner: object, *, except_threads: Container[int] = ()) -> None:
        """Release what ``owner`` holds, the latest acquisition first."""
        for key, holding in reversed(self._entries.copy().items()):
            if holding.owner is not owner or holding.thread in except_threads:
                continue
            target = holding.target()
            if self._entries.pop(key, None) is None or target is None:
                continue
            try:
                for _ in range(holding.count):
                    holding.release(target)
            except RuntimeError, ValueError:
                # Only its own thread can release a reentrant lock.  Or a method that was bound
                # before the hooks existed has released it already.
                if holding.thread != _thread.get_ident():
                    self._entries.setdefault(key, holding)

    def forget(self, owner: object) -> None:
        """Drop the records of an owner that has ended."""
        for key, holding in self._entries.copy().items():
            if holding.owner is owner:
                self._entries.pop(key, None)


# The objects of ``threading``, which any thread releases, and those of the event loop's thread.
THREAD_HOLDINGS = Holdings()
LOOP_HOLDINGS = Holdings()
