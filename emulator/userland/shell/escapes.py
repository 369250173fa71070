"""Escapes such as ``\\n`` and ``\\033``, which echo -e and printf replace."""

from __future__ import annotations

import re
from typing import Final

_ECHO: Final = re.compile(r"\\(0[0-7]{0,3}|x[0-9a-fA-F]{1,2}|[abcefnrtv\\])", re.ASCII)
_PRINTF: Final = re.compile(r"\\([0-7]{1,3}|x[0-9a-fA-F]{1,2}|[abefnrtv\\\"'])", re.ASCII)
_CHARACTERS: Final = dict(
    zip("abefnrtv\\\"'", "\a\b\x1b\f\n\r\t\v\\\"'", strict=True),
)


def unescape_echo(text: str) -> tuple[str, bool]:
    """Replace the escapes of ``echo -e`` and ``%b``; the result ends at ``\\c``, then with True."""
    return _unescape(_ECHO, text)


def unescape_printf(text: str) -> str:
    """Replace the escapes of printf's format."""
    return _unescape(_PRINTF, text)[0]


def _unescape(pattern: re.Pattern[str], text: str) -> tuple[str, bool]:
    out, at = "", 0
    for match in pattern.finditer(text):
        code = match[1]
        out += text[at : match.start()]
        at = match.end()
        if code == "c":
            return out, True
        if code[0] in "01234567":
            out += _byte(int(code, 8) & 0xFF)
        elif code[0] == "x":
            out += _byte(int(code[1:], 16))
        else:
            out += _CHARACTERS[code]
    return out + text[at:], False


def _byte(value: int) -> str:
    """One byte of output: several of them can be one character."""
    return bytes([value]).decode("utf-8", "surrogateescape")
