"""Lays out the compact JSON of libjq as jq's output options require."""

from __future__ import annotations

import json
import re
from typing import Final

_STRING: Final = r'"(?:[^"\\]|\\.)*+"'
_TOKEN: Final = re.compile(rf"{_STRING}|\[\]|\{{\}}|[\[\]{{}},:]")
_NOT_ASCII: Final = re.compile(r"[^\x00-\x7f]")


def quoted(text: str) -> str:
    """Return a string as jq writes it in JSON."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def in_ascii(text: str) -> str:
    """Return JSON with escapes for all characters that are not ASCII."""
    return _NOT_ASCII.sub(lambda found: json.dumps(found[0])[1:-1], text)


def indented(text: str, unit: str) -> str:
    """Return compact JSON with a line for each element and member."""
    depth = 0

    def spaced(found: re.Match[str]) -> str:
        nonlocal depth
        token = found[0]
        depth += (token in ("[", "{")) - (token in ("]", "}"))
        if token in ("[", "{", ","):
            return f"{token}\n{unit * depth}"
        if token in ("]", "}"):
            return f"\n{unit * depth}{token}"
        return ": " if token == ":" else token

    return _TOKEN.sub(spaced, text)
