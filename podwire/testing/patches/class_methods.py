"""Finds the class methods of built-in classes that were bound before their class was patched.

``default_factory=datetime.now`` stores such a method, and only a scan of the heap finds it.  While
the class is patched, no further one appears.  So each later patch only has to look at the objects
that were created since the previous one ended, which usually are in the young generations still.
"""

from __future__ import annotations

import functools
import weakref
from types import BuiltinFunctionType
from typing import Any

from podwire.testing.patches.new_objects import NewObjects


class BoundMethods:
    """The built-in methods with certain names that are bound to one class."""

    def __init__(self, cls: type, names: tuple[str, ...]) -> None:
        self._cls = cls
        self._names = names
        # By ID, because a redirection changes the hash.
        self._known: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._new = NewObjects(BuiltinFunctionType, referent=cls)

    def find(self) -> list[Any]:
        """Return the known methods that still exist, and those that are newer than the mark."""
        for each in self._new.find():
            if each.__self__ is self._cls and each.__name__ in self._names:
                self._known[id(each)] = each
        return list(self._known.values())

    def mark(self) -> None:
        """Note that all existing methods are known; call this before the class's patch ends."""
        self._new.mark()


@functools.cache  # one for each patched class, which the table lists
def bound_to(cls: type, names: tuple[str, ...]) -> BoundMethods:
    """Return what the process knows about the bound methods of a class."""
    return BoundMethods(cls, names)
