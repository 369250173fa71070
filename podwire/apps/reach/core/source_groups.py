"""Groups the sources that have the same results at some targets; see ``matrix.py``."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterable, Mapping

    from podwire.apps.reach.core.ends import End


class SourceGroups:
    """Sources with equal traits share their results, unless a target treats one specially."""

    def __init__(
        self, traits: Mapping[End, Hashable], special_sources: Callable[[End], set[End]]
    ) -> None:
        """``traits`` has all sources; its order is kept within and among the groups."""
        self._special_sources = special_sources
        self._positions = {source: position for position, source in enumerate(traits)}
        self._by_traits: dict[Hashable, list[End]] = defaultdict(list)
        for source, of_source in traits.items():
            self._by_traits[of_source].append(source)

    def toward(self, targets: Iterable[End], apart: Iterable[End] = ()) -> list[list[End]]:
        """Split all sources into groups; the result of a group's first source applies to all.

        Each source in ``apart`` gets a separate group.
        """
        special = set(apart)
        for target in targets:
            special |= self._special_sources(target)
        groups = [[source] for source in special]
        for alike in self._by_traits.values():
            if usual := [source for source in alike if source not in special]:
                groups.append(usual)
        return sorted(groups, key=lambda group: self._positions[group[0]])
