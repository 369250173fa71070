"""Escapes the characters with which users' text could control a terminal or forge a line."""

from __future__ import annotations

import re
from typing import Final

# C0, DEL, C1, bidirectional controls, line and paragraph separators, and lone surrogates.
CONTROLS: Final = "\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff"


def printable(text: str, *, keep: str = "") -> str:
    """Replace control characters, except those in ``keep``, with Python's escape sequences."""
    if text.isprintable():
        return text
    return re.sub(f"[{CONTROLS}]", lambda c: c[0] if c[0] in keep else ascii(c[0])[1:-1], text)
