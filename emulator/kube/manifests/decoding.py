"""Turns the bytes of a manifest into text."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import decode_text

if TYPE_CHECKING:
    from collections.abc import Callable

# The files that kubectl reads in a directory.
SUFFIXES: Final = (".json", ".yaml", ".yml")


def decode_manifest(data: bytes, name: str, warn: Callable[[str], None]) -> str:
    """Decode UTF-8, UTF-16 or UTF-32; raises UsageError with the name if the data is not text.

    kubectl replaces the bytes that are not UTF-8.  So does this function, with a warning.
    """
    try:
        return decode_text(data, name, is_secret=True)
    except UsageError as error:
        if 0 in data or not json.detect_encoding(data).startswith("utf-8"):
            raise
        warning = f"{error}. Such bytes are read as U+FFFD, as in kubectl"
    text = decode_text(data.decode("utf-8", "replace").encode(), name, is_secret=True)
    warn(warning)
    return text
