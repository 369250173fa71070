"""Parses and prints modes as ``chmod``, ``mkdir -m``, ``find -perm`` and ``umask`` do (pure)."""

from __future__ import annotations

import re
import stat
from typing import Final

_ACTION: Final = re.compile(r"([-+=])([ugo]|[rwxXst]*)")
_CLAUSE: Final = re.compile(rf"([ugoa]*)((?:{_ACTION.pattern})+)")
_SHIFTS: Final = {"u": 6, "g": 3, "o": 0}
_ALL: Final = 0o7777
_CLASSES: Final = {"u": 0o4700, "g": 0o2070, "o": 0o1007, "a": _ALL}
SET_ID: Final = stat.S_ISUID | stat.S_ISGID
_BITS: Final = {"r": 0o444, "w": 0o222, "x": 0o111, "s": SET_ID, "t": stat.S_ISVTX}


def changed(mode: int, text: str, *, is_dir: bool, umask: int = 0) -> int | None:
    """Return the mode after ``u+x,go-w`` or ``640``; None if the text is invalid.

    ``umask`` limits the clauses that name no class of users, such as ``+w``.
    """
    if re.fullmatch("0*[0-7]{1,4}", text):
        return int(text, 8)
    for clause in text.split(","):
        found = _CLAUSE.fullmatch(clause)
        if found is None:
            return None
        named = 0
        for letter in found[1]:
            named |= _CLASSES[letter]
        for operator, letters in _ACTION.findall(found[2]):
            bits = _bits(mode, letters, is_dir=is_dir) & (named or ~umask)
            if operator == "=":
                mode &= ~(named or _ALL)
            mode = mode & ~bits if operator == "-" else mode | bits
    return mode


def _bits(mode: int, letters: str, *, is_dir: bool) -> int:
    """Return the bits that the letters after an operator stand for, in all classes."""
    if letters in _SHIFTS:
        return (mode >> _SHIFTS[letters] & 7) * 0o111
    bits = 0o111 if "X" in letters and (is_dir or mode & 0o111) else 0
    for letter in letters:
        bits |= _BITS.get(letter, 0)
    return bits


def symbolic(mode: int) -> str:
    """Format permission bits as ``u=rwx,g=rx,o=``."""
    return ",".join(
        f"{name}=" + "".join(letter for letter in "rwx" if mode >> shift & 7 & _BITS[letter])
        for name, shift in _SHIFTS.items()
    )
