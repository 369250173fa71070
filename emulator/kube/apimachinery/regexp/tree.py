"""What an expression is read into."""

from __future__ import annotations

import unicodedata
from typing import NamedTuple, TypeAlias


class Chars(NamedTuple):
    """One character of a set; ``categories`` are Unicode's, or their first letters."""

    ranges: tuple[tuple[str, str], ...] = ()
    categories: tuple[str, ...] = ()
    others: tuple[Chars, ...] = ()
    negated: bool = False
    ignores_case: bool = False

    def __contains__(self, char: object) -> bool:
        assert isinstance(char, str)
        same = {char, char.lower(), char.upper()} if self.ignores_case else (char,)
        return any(map(self._has, same)) != self.negated

    def _has(self, char: str) -> bool:
        return (
            any(low <= char <= high for low, high in self.ranges)
            or any(char in each for each in self.others)
            or (bool(self.categories) and unicodedata.category(char).startswith(self.categories))
        )


class Place(NamedTuple):
    """Nothing, at a certain place: ``\\A``, ``\\z``, ``^`` or ``$`` of a line, ``\\b``, ``\\B``."""

    what: str


class All(NamedTuple):
    """One after the other."""

    parts: tuple[Node, ...]


class Any(NamedTuple):
    """One of them."""

    parts: tuple[Node, ...]


class Repeat(NamedTuple):
    """At least ``low`` times, and at most ``high`` if that is not None."""

    part: Node
    low: int
    high: int | None


Node: TypeAlias = Chars | Place | All | Any | Repeat
