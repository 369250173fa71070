"""Lists the objects that are newer than a mark, so that a repeated scan can skip the old heap.

The garbage collector keeps new objects in two young generations, whose size does not depend on the
user's data.  It promotes whole generations, so no object that is newer than a marker is in an older
generation than the marker.
"""

from __future__ import annotations

import gc
from typing import Any, Final

YOUNG_GENERATIONS: Final = (0, 1)


class _Marker:
    """An object that the collector tracks."""


class NewObjects:
    """Finds the objects of one class."""

    def __init__(self, cls: type, *, referent: object = None) -> None:
        """If all wanted objects refer to ``referent``, a scan of the whole heap is faster."""
        self._cls = cls
        self._referent = referent
        self._marker: _Marker | None = None

    def mark(self) -> None:
        """Note that the objects that exist now need not be found again."""
        self._marker = _Marker()

    def find(self) -> list[Any]:
        """Return at least those that are newer than the mark."""
        candidates = self._since_mark() or self._scan_heap()
        return [each for each in candidates if type(each) is self._cls]

    def _scan_heap(self) -> list[Any]:
        return gc.get_objects() if self._referent is None else gc.get_referrers(self._referent)

    def _since_mark(self) -> tuple[Any, ...]:
        """Return the generations up to the marker's, or nothing unless it is still young."""
        # Not a list, which would be among the objects and so keep them all alive in a cycle.
        young: tuple[Any, ...] = ()
        # In this order, a collection between the calls either hides nothing or the marker too.
        for generation in YOUNG_GENERATIONS if self._marker is not None else ():
            objects = gc.get_objects(generation)
            young += tuple(objects)
            if any(each is self._marker for each in objects):
                return young
        return ()
