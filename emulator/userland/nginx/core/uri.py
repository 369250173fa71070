"""Request targets: decoding and normalising a path, and escaping it again."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from podwire.emulator.base.http_urls import origin_form

# What NGX_ESCAPE_URI leaves as it is.
_SAFE: Final = "/!$&'()*+,;=:@-._~[]"
_BAD_ESCAPE: Final = re.compile(r"%(?![0-9A-Fa-f]{2})|%00")


def escaped(path: str) -> str:
    """A path as it is written in a request line or a Location."""
    return quote(path, safe=_SAFE, errors="surrogateescape")


def escaped_word(text: str) -> str:
    """A part of a path as it is written in an argument (NGX_ESCAPE_ARGS)."""
    return quote(text, safe="/!$'()*,:@-._~[]=?", errors="surrogateescape")


def split_target(
    target: str, *, merge_slashes: bool = True, ignores_extra_parents: bool = False
) -> tuple[str, str] | None:
    """Path, decoded and without ``.`` and ``..``, and arguments; None if nginx rejects it."""
    target = origin_form(target)
    if not target.startswith("/"):
        return None
    raw, _, args = target.partition("#")[0].partition("?")
    if _BAD_ESCAPE.search(raw):
        return None
    path = unquote_to_bytes(raw.encode("utf-8", "surrogateescape"))
    parts: list[str] = []
    pieces = path.decode("utf-8", "surrogateescape").split("/")[1:]
    for number, part in enumerate(pieces):
        last = number == len(pieces) - 1
        if part == "..":
            if not parts and not ignores_extra_parents:
                return None
            del parts[-1:]
        elif part != "." and (part or last or not merge_slashes):
            parts.append(part)
        if last and part in (".", ".."):
            parts.append("")
    return "/" + "/".join(parts), args
