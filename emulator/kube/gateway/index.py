"""Finds the entries whose requirements are all among some facts, without looking at the others.

The index is a tree.  Each edge is a fact, and an entry is stored at the end of the path that its
requirements form.  A search follows only the edges of the given facts::

    prefix /cart ─┬─ [1]
                  ├─ header version=2 ─ [2]
                  └─ header version=3 ─ [3]
    prefix /blog ─── [4]

The facts "prefix /cart" and "header version=2" lead to the entries 1 and 2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

# A kind and its details, such as ("header", "version", "2").
Fact = tuple[str, ...]


class FactIndex[Entry]:
    """Entries by the facts that they require."""

    __slots__ = ("_children", "_entries")

    def __init__(self) -> None:
        self._entries: list[Entry] = []
        self._children: dict[Fact, FactIndex[Entry]] = {}

    def add(self, requirements: Iterable[Fact], entry: Entry) -> None:
        """Add an entry after those that have the same requirements."""
        node = self
        for fact in requirements:
            if fact not in node._children:
                node._children[fact] = FactIndex()
            node = node._children[fact]
        node._entries.append(entry)

    def groups(self, facts: set[Fact]) -> Iterator[Sequence[Entry]]:
        """Yield the entries that require nothing but ``facts``, grouped by their requirements.

        The groups come in no particular order.
        """
        if self._entries:
            yield self._entries
        # An intersection iterates over the smaller of its operands.
        for fact in self._children.keys() & facts:
            yield from self._children[fact].groups(facts)
