"""Recognizes misspelled words."""

from __future__ import annotations

from difflib import get_close_matches
from string import digits
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable


def similar(word: str, known: Iterable[str]) -> str:
    """Return the known word of which ``word`` may be a misspelling, or ""."""
    by_lower = {each.lower(): each for each in known}
    return next((by_lower[each] for each in get_close_matches(word.lower(), by_lower, n=1)), "")


def spellings(word: str) -> list[str]:
    """Return a word, also without each character; words that differ by a typo share one."""
    word = word.lower()
    return [word, *(word[:at] + word[at + 1 :] for at in range(len(word)))]


def is_typo(word: str, other: str) -> bool:
    """Whether two words differ by one slip; ``v1`` and ``v2`` are different names."""
    is_numbered = word.rstrip(digits) == other.rstrip(digits)
    return not is_numbered and any(len(e) > 1 for e in {*spellings(word)} & {*spellings(other)})
