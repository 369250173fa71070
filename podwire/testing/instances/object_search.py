"""Finds the objects that some roots lead to, without running Python code for each of them.

Nearly all of a large heap is plain data: containers and records that only lead to further objects.
The search opens those in batches, with built-in functions alone, and calls its user's code only for
the others.  It needs no limit, because its tables hold nothing but references to existing objects.

Recognizing an object costs more than all the rest.  But an object with a single reference is found
only once, so the search does not record it.  It stays alive through the object that refers to it.
"""

from __future__ import annotations

import functools
import gc
import itertools
import operator
import sys
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Sequence

# How many objects are opened together.  One unusual object slows down only its own batch.
BATCH_SIZE: Final = 1024
# Like ``id``, this is derived from the address, but it does not run the audit hooks.
identity: Final[Callable[[object], int]] = object.__hash__


def _batches(objects: list[object]) -> list[tuple[object, ...]]:
    return list(itertools.batched(objects, BATCH_SIZE, strict=False))


def _count_of_single_reference() -> int:
    """Return the reference count that the search sees if only one container holds an object."""
    container: list[object] = [[]]
    (references,) = _batches(gc.get_referents(container))
    members = list(references)
    return max(map(sys.getrefcount, members))


_is_single_count: Final = functools.partial(operator.ge, _count_of_single_reference())


class ObjectSearch:
    """A breadth-first search that can be continued from more roots.

    ``is_plain`` tells whether the objects of a class only lead to all that they refer to.  The
    objects whose identities are in ``boundary`` are recorded, but not entered.
    """

    def __init__(self, is_plain: Callable[[type], bool], boundary: Container[int] = ()) -> None:
        self._is_plain = is_plain
        self._boundary = boundary
        # By identity: all that was found, except plain objects that only a plain one refers to.
        self.recorded: dict[int, object] = {}

    def run(self, roots: Iterable[object], visit: Callable[[Any], Iterable[object]]) -> None:
        """Search from some roots.  ``visit`` returns what an object leads to, unless it is plain.

        It also gets the plain objects that share a batch with an object of an unhashable class.
        """
        found = self.record(roots)
        references: list[tuple[object, ...]] = []
        while found or references:
            batches = itertools.chain(_batches(found), map(self._new_members, references))
            found, references = self._open(batches, visit)

    def record(self, objects: Iterable[object]) -> list[object]:
        """Mark objects as found; return those that are new and may be entered."""
        candidates = list(objects)
        positions = self._record_at(candidates, range(len(candidates)))
        return list(map(candidates.__getitem__, positions))

    def forget(self, target: object) -> None:
        """Stop keeping an object, so that it can be freed or visited again."""
        self.recorded.pop(identity(target), None)

    def _open(
        self, batches: Iterable[Sequence[object]], visit: Callable[[Any], Iterable[object]]
    ) -> tuple[list[object], list[tuple[object, ...]]]:
        """Open one level; return the new objects from ``visit``, and the plain ones' references."""
        found: list[object] = []
        references: list[object] = []
        for batch in batches:
            plain, others = self._split(batch)
            references += gc.get_referents(*plain)
            for each in others:
                self.recorded[identity(each)] = each
                found += filter(gc.is_tracked, visit(each))
        return self.record(found) if found else [], _batches(references)

    def _record_at(self, objects: list[object], positions: Sequence[int]) -> list[int]:
        """Record the objects at some positions; return one position of each that may be entered."""
        keys = map(identity, map(objects.__getitem__, positions))
        position_of = dict(zip(keys, positions, strict=True))
        new = list(itertools.filterfalse(self.recorded.__contains__, position_of))
        new_objects = map(objects.__getitem__, map(position_of.__getitem__, new))
        self.recorded.update(zip(new, new_objects, strict=True))
        entered = itertools.filterfalse(self._boundary.__contains__, new)
        return list(map(position_of.__getitem__, entered))

    def _split(self, batch: Sequence[object]) -> tuple[Iterable[object], Iterable[object]]:
        """Return the plain objects of a batch, and the others."""
        try:
            classes = set(map(type, batch))
        except TypeError:  # a metaclass defines `__eq__` without `__hash__`
            return (), batch
        plain_classes = set(filter(self._is_plain, classes))
        if plain_classes == classes:
            return batch, ()
        is_plain = list(map(plain_classes.__contains__, map(type, batch)))
        is_other = map(operator.not_, is_plain)
        return itertools.compress(batch, is_plain), itertools.compress(batch, is_other)

    def _new_members(self, references: tuple[object, ...]) -> list[object]:
        """Return the new objects in a batch of references."""
        members = list(filter(gc.is_tracked, references))
        counts = list(map(sys.getrefcount, members))
        if _is_single_count(max(counts, default=0)):
            return members
        is_single = list(map(_is_single_count, counts))
        shared = list(itertools.compress(range(len(members)), map(operator.not_, is_single)))
        new = self._record_at(members, shared)
        if not new:  # such as the class of some records
            return list(itertools.compress(members, is_single))
        # The order must not depend on reference counts, which uncollected garbage changes.
        positions = sorted([*itertools.compress(range(len(members)), is_single), *new])
        return list(map(members.__getitem__, positions))
