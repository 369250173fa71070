"""Parses and writes the head of an HTTP/1 message: its start line and header fields (RFC 9112).

Targets and headers are bytes.  As text they are always UTF-8, with a surrogate for each other byte,
as in aiohttp and the shell; ``to_text`` and ``to_bytes`` convert without loss.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

END_OF_HEAD: Final = b"\r\n\r\n"
_STATUS_LINE: Final = re.compile(r"HTTP/(\d\.\d) (\d{3})(?: (.*))?$", re.ASCII)
# Only these surround a value; str.strip would also remove characters such as U+00A0.
WHITESPACE: Final = " \t"
_LINE_BREAKS: Final = re.compile(r"[\r\n\0]")
# Surrogates that stand for no byte; JSON's escapes can produce them.
_OTHER_SURROGATES: Final = re.compile("[\ud800-\udc7f\udd00-\udfff]")


def to_text(data: bytes) -> str:
    """Decode any bytes so that ``to_bytes`` restores them."""
    return data.decode("utf-8", "surrogateescape")


def to_bytes(text: str) -> bytes:
    """Encode the result of ``to_text``, or any other text as UTF-8."""
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return _OTHER_SURROGATES.sub("\ufffd", text).encode("utf-8", "surrogateescape")


def head_lines(start: str, headers: Iterable[tuple[str, str]]) -> list[str]:
    """Return the lines of a head; CR, LF and NUL become spaces, so a value cannot add a line."""
    lines = [start, *(f"{name}: {value}" for name, value in headers)]
    return [_LINE_BREAKS.sub(" ", line) for line in lines]


def join_head(lines: Iterable[str]) -> bytes:
    """Return the bytes of a head, with the empty line that ends it."""
    return to_bytes("\r\n".join(lines)) + END_OF_HEAD


def encode_head(start: str, headers: Iterable[tuple[str, str]]) -> bytes:
    """Return the bytes of a head with this request line or status line."""
    return join_head(head_lines(start, headers))


class Head(NamedTuple):
    """A parsed head; ``lines`` are as received, without line ends.

    ``status`` is 0 and ``version`` is empty unless the first line is a valid status line.
    """

    status: int
    reason: str
    version: str
    headers: tuple[tuple[str, str], ...]
    lines: tuple[str, ...]

    @classmethod
    def parse(cls, lines: Sequence[str]) -> Head:
        """Parse a start line and the header lines that follow it."""
        fields = (line.partition(":") for line in lines[1:])
        headers = tuple((name, value.strip(WHITESPACE)) for name, _, value in fields)
        found = _STATUS_LINE.match(lines[0])
        if found is None:
            return cls(0, "", "", headers, tuple(lines))
        return cls(int(found[2]), found[3] or "", found[1], headers, tuple(lines))

    @property
    def target(self) -> str:
        """The target of a request line, or "" if the line lacks a method or a version."""
        words = self.lines[0].split(" ", 2)
        return words[1] if len(words) == 3 else ""

    def get(self, name: str) -> str:
        """Return the value of the first header with this name, or ""."""
        return next((value for key, value in self.headers if key.lower() == name.lower()), "")


def split_message(data: bytes) -> tuple[Head, bytes | None]:
    """Return the head and the bytes behind it, which are None while the head is incomplete."""
    head, end, body = data.partition(END_OF_HEAD)
    lines = [line.removesuffix("\r") for line in to_text(head).split("\n")]
    return Head.parse(lines), body if end else None
