"""Alias substitution: which word the lexer replaces, and where the replacements end."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

# The limit for one command: aliases that each name another one twice grow exponentially.
MAX_SUBSTITUTIONS: Final = 1000


class _Active(NamedTuple):
    """An alias whose value the lexer is reading, and the index at which that value ends."""

    name: str
    end: int
    ends_with_blank: bool


class Substitutions:
    """The aliases that have been substituted in one lexer's text."""

    def __init__(self, aliases: Mapping[str, str], outer: Substitutions | None = None) -> None:
        self.aliases = aliases
        # The number of characters by which the text has grown.
        self.growth = 0
        # Whether the current token follows a value that ends with a blank.
        self.follows_blank = False
        self._root: Substitutions | None = outer and (outer._root or outer)
        self._count = 0
        self._active: list[_Active] = []
        if outer is not None:
            self._active = [_Active(each.name, sys.maxsize, False) for each in outer._active]

    def nested(self) -> Substitutions:
        """Return those of a command substitution in the current token."""
        return Substitutions(self.aliases, self)

    def begin_command(self, aliases: Mapping[str, str]) -> None:
        """Use these aliases for the next complete command."""
        self.aliases, self._count = aliases, 0

    def advance(self, start: int) -> None:
        """Note that the next token begins at this index."""
        self.follows_blank = False
        while self._active and self._active[-1].end <= start:
            self.follows_blank |= self._active.pop().ends_with_blank

    def value_of(self, word: str) -> str | None:
        """Return the text that replaces a word; an alias is not substituted in its own value."""
        value = self.aliases.get(word)
        return None if value is None or any(each.name == word for each in self._active) else value

    def is_exhausted(self) -> bool:
        """Return True if the command has reached ``MAX_SUBSTITUTIONS``."""
        return (self._root or self)._count >= MAX_SUBSTITUTIONS

    def enter(self, name: str, start: int, length: int) -> None:
        """Note that ``length`` characters have replaced the word ``name`` at ``start``."""
        growth = length - len(name)
        self.growth += growth
        (self._root or self)._count += 1
        self._active = [each._replace(end=each.end + growth) for each in self._active]
        self._active.append(_Active(name, start + length, self.aliases[name].endswith((" ", "\t"))))
