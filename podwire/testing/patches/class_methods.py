"""Finds the class methods of built-in classes that were bound before their class was patched.

``default_factory=datetime.now`` stores such a method, and only a scan of the heap finds it.  While
the class is patched, no further one appears.  So each later patch only has to look at the objects
that were created since the previous one ended, which usually are in the young generations still.
"""

from __future__ import annotations

import functools
import gc
import weakref
from types import BuiltinFunctionType
from typing import Any


class _Marker:
    """The collector promotes whole generations, so no newer object is in an older one than this."""


class BoundMethods:
    """The built-in methods with certain names that are bound to one class."""

    def __init__(self, cls: type, names: tuple[str, ...]) -> None:
        self._cls = cls
        self._names = names
        # By ID, because a redirection changes the hash.
        self._known: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._marker: _Marker | None = None

    def find(self) -> list[Any]:
        """Return the known methods that still exist, and those that are newer than the mark."""
        for each in self._candidates():
            is_bound = type(each) is BuiltinFunctionType and each.__self__ is self._cls
            if is_bound and each.__name__ in self._names:
                self._known[id(each)] = each
        return list(self._known.values())

    def mark(self) -> None:
        """Note that all existing methods are known; call this before the class's patch ends."""
        self._marker = _Marker()

    def _candidates(self) -> list[Any]:
        if self._marker is not None:
            # In this order, a collection between the calls either hides nothing or the marker too.
            young = gc.get_objects(0) + gc.get_objects(1)
            if any(each is self._marker for each in young):
                return young
        return gc.get_referrers(self._cls)


@functools.cache  # one for each patched class, which the table lists
def bound_to(cls: type, names: tuple[str, ...]) -> BoundMethods:
    """Return what the process knows about the bound methods of a class."""
    return BoundMethods(cls, names)
