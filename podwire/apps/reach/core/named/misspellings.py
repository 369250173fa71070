"""Tells the misspelling of a Service's name from the name of another Service."""

from __future__ import annotations

from itertools import groupby
from typing import Final

# A shorter word of a name labels a variant, as in ``web-a`` and ``db-ro``.
MIN_WORD: Final = 3
# Shorter words often differ from a real word by one letter: ``api`` and ``app``, ``cart`` and
# ``chart``.
MIN_DISTINCT_WORD: Final = 6


def is_misspelling(written: str, existing: str, *, is_expected: bool) -> bool:
    """Return whether a name that is one typo away from an existing one must mean that one.

    Nobody names two Services ``web`` and ``webb``, but ``user`` and ``users`` can both exist.  Such
    a pair counts only if other evidence says that the existing name ``is_expected`` here.
    """
    if [*filter(str.isdigit, written)] != [*filter(str.isdigit, existing)]:
        return False
    if written.replace("-", "") == existing.replace("-", ""):
        return True
    if written.count("-") != existing.count("-"):
        return False
    words = zip(written.split("-"), existing.split("-"), strict=True)
    return all(one == other or _is_slip(one, other, is_expected) for one, other in words)


def _is_slip(written: str, existing: str, is_expected: bool) -> bool:
    length = max(len(written), len(existing))
    if length < MIN_WORD:
        return False
    if sorted(written) == sorted(existing) or _undoubled(written) == _undoubled(existing):
        return True
    if written[:1] != existing[:1]:
        return False  # a prefix, as in ``oauth``
    if written[: length - 1] == existing[: length - 1]:
        # Another last letter marks a sibling, as in ``serviceb``.
        return is_expected and len(written) != len(existing)
    return is_expected or length >= MIN_DISTINCT_WORD


def _undoubled(word: str) -> list[str]:
    return [letter for letter, _ in groupby(word)]
