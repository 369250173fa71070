"""Parses the head of an HTTP/1 message: its start line and header fields (RFC 9112)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

END_OF_HEAD: Final = b"\r\n\r\n"
_STATUS_LINE: Final = re.compile(r"HTTP/(\d\.\d) (\d{3})(?: (.*))?$")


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
        headers = tuple((name, value.strip()) for name, _, value in fields)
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
    lines = [line.removesuffix("\r") for line in head.decode("latin-1").split("\n")]
    return Head.parse(lines), body if end else None
