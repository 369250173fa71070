"""Reads text files that users write, in the encodings that common editors use.

Cluster files, resources and configuration files may be in UTF-8, UTF-16 or UTF-32, with or without
a byte order mark, and with any line endings.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Final

from podwire.emulator.base.errors import UsageError

STDIN: Final = "-"
# A hundred times the largest manifest; a longer file is a device or the wrong one.
MAX_BYTES: Final = 64 * 1024 * 1024
# The most common encoding after UTF-8.  It is only suggested, never assumed.
_LIKELY_ENCODING: Final = "WINDOWS-1252"
# Characters that are in no text, but appear when other data is decoded as UTF-16.
_NOT_TEXT: Final = "\0\ufffe\uffff"
# Characters of a word that an error message quotes.
_MAX_WORD: Final = 30


def read_text_file(name: str) -> str:
    """Return the text of a file, or of standard input for ``-``, with Unix line endings.

    Raises UsageError with the file's name and how to correct it.
    """
    return decode_text(read_bytes(name), name)


def read_bytes(name: str) -> bytes:
    """Return the content of a file, or of standard input for ``-``; raises UsageError."""
    try:
        if name == STDIN:
            data = sys.stdin.buffer.read(MAX_BYTES + 1) if sys.stdin else b""
        else:
            with Path(name).open("rb") as file:
                data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise UsageError(f"{name}: {error.strerror or error}") from None
    if len(data) > MAX_BYTES:
        raise UsageError(f"{name}: more than {MAX_BYTES >> 20} MiB; is it the right file?")
    return data


def decode_text(data: bytes, name: str, *, is_secret: bool = False) -> str:
    """Decode a file's content; UsageError if it is not text or in another encoding.

    The error quotes no word of a file that ``is_secret``.
    """
    # By the byte order mark, or by the positions of zero octets at the beginning.
    encoding = json.detect_encoding(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        if encoding.startswith("utf-8"):
            # Not ``data``: the position does not count the byte order mark.
            problem = _not_utf8(error.object, error.start, name, is_secret)
            raise UsageError(f"{name}: {problem}") from None
        raise UsageError(
            f"{name}: not a text file, or damaged: it starts as {encoding.upper()}, but byte "
            f"{error.start + 1} is invalid ({error.reason})"
        ) from None
    if found := [text.find(each) for each in _NOT_TEXT if each in text]:
        line = text.count("\n", 0, min(found)) + 1
        raise UsageError(f"{name}: not a text file (line {line} contains binary data)")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _not_utf8(data: bytes, at: int, name: str, is_secret: bool) -> str:
    """Return where a file is not UTF-8, the likely text there, and how to convert the file."""
    if 0 in data:
        return "not a text file"
    number = data.count(b"\n", 0, at) + 1
    begin = data.rfind(b"\n", 0, at) + 1
    column = len(data[begin:at].decode()) + 1
    problem = f"line {number}, column {column}: byte 0x{data[at]:02X} is not UTF-8"
    try:
        line = data[begin:].split(b"\n", 1)[0].decode(_LIKELY_ENCODING)
    except UnicodeDecodeError:
        line = ""
    if is_secret or not line:
        return f"{problem}; save the file in UTF-8"
    start = max(line.rfind(" ", 0, at - begin) + 1, at - begin - _MAX_WORD)
    # No word is left if the wrong byte is a no-break space.
    word = (line[start:].split(maxsplit=1) or [line[at - begin]])[0][: 2 * _MAX_WORD]
    return (
        f"{problem}; save the file in UTF-8. If the text there should read {word!r}, the file is "
        f"in {_LIKELY_ENCODING.title()}: iconv -f {_LIKELY_ENCODING} -t UTF-8 {name}"
    )
