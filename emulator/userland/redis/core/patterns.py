"""Redis' glob patterns, as KEYS, SCAN, PSUBSCRIBE and CONFIG GET take them."""

from __future__ import annotations

import re
from typing import Final

_CLASS: Final = re.compile(rb"\[(\^?)((?:\\.|[^\]\\])*)\]?", re.DOTALL)


def _piece(text: bytes) -> bytes:
    """The regular expression for a pattern without ``*``."""
    found = bytearray()
    at = 0
    while at < len(text):
        char = text[at : at + 1]
        if char == b"[" and (match := _CLASS.match(text, at)):
            found += _one_of(match[2], negated=bool(match[1]))
            at = match.end()
            continue
        if char == b"\\" and at + 1 < len(text):
            at += 1
            found += re.escape(text[at : at + 1])
        else:
            found += b"." if char == b"?" else re.escape(char)
        at += 1
    return bytes(found)


def _one_of(text: bytes, *, negated: bool) -> bytes:
    chars: set[int] = set()
    at = 0
    while at < len(text):
        if text[at] == ord("\\") and at + 1 < len(text):
            at += 1
        elif text[at + 1 : at + 2] == b"-" and at + 2 < len(text):
            first, last = sorted((text[at], text[at + 2]))
            chars.update(range(first, last + 1))
            at += 3
            continue
        chars.add(text[at])
        at += 1
    if not chars:
        return b"." if negated else b"(?!)"
    inside = b"".join(b"\\x%02x" % each for each in sorted(chars))
    return b"[%b%b]" % (b"^" if negated else b"", inside)


def _parts(pattern: bytes) -> list[bytes]:
    """Split at each ``*`` that is not escaped or in brackets."""
    parts, start, at = [], 0, 0
    while at < len(pattern):
        char = pattern[at : at + 1]
        if char == b"\\":
            at += 2
        elif char == b"[" and (match := _CLASS.match(pattern, at)):
            at = match.end()
        else:
            if char == b"*":
                parts.append(pattern[start:at])
                start = at + 1
            at += 1
    return [*parts, pattern[start:]]


def compile_pattern(pattern: bytes, *, ignore_case: bool = False) -> re.Pattern[bytes]:
    """An expression for ``fullmatch``.

    Whatever follows a ``*`` is taken where it first fits, in an atomic group, so that no pattern
    makes the search long.
    """
    first, *others = map(_piece, _parts(pattern))
    if not others:
        text = first
    else:
        middle = b"".join(b"(?>.*?%b)" % each for each in others[:-1] if each)
        text = b"%b%b.*%b" % (first, middle, others[-1])
    return re.compile(text, re.DOTALL | (re.IGNORECASE if ignore_case else 0))
