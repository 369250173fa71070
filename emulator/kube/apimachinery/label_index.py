"""Narrows down which objects a selector can match, and which selectors an object; pure.

Both indexes return candidates, which the caller still has to test.  They use only the labels that
a selector requires with one exact value, so they serve every selector language.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

# A key and its value.
Label = tuple[str, str]


class ObjectsByLabel[T]:
    """Objects by each of their labels."""

    def __init__(self, objects: Iterable[tuple[T, Mapping[str, str]]]) -> None:
        """Each object comes with its labels."""
        self._all: list[T] = []
        self._by_label: dict[Label, list[T]] = defaultdict(list)
        for obj, labels in objects:
            self._all.append(obj)
            for label in labels.items():
                self._by_label[label].append(obj)

    def candidates(self, required: Iterable[Label]) -> Sequence[T]:
        """Return the objects with the rarest of the required labels, in their order."""
        groups = [self._by_label.get(label, ()) for label in required]
        return min((self._all, *groups), key=len)


class SelectorsByLabel[T]:
    """Selectors, each by that of its required labels which the fewest others require."""

    def __init__(self, selectors: Sequence[tuple[T, Collection[Label]]] = ()) -> None:
        """Each selector comes with the labels that it requires."""
        uses: Counter[Label] = Counter()
        for _, required in selectors:
            uses.update(required)
        self._without_label: list[T] = []
        self._by_label: dict[Label, list[T]] = defaultdict(list)
        for selector, required in selectors:
            if required:
                self._by_label[min(required, key=uses.__getitem__)].append(selector)
            else:
                self._without_label.append(selector)

    def candidates(self, labels: Mapping[str, str]) -> list[T]:
        """Return the selectors that may match an object with these labels."""
        found = self._without_label.copy()
        for label in labels.items():
            found += self._by_label.get(label, ())
        return found
