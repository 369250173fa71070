"""Finds where each JSON text of a stream ends; libjq parses the texts."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

_STRING: Final = r'"(?:[^"\\]|\\.)*+"'
_SPACE: Final = re.compile(r"[ \t\r\n\ufeff]*")
# A literal or number ends only with the next character.
_SCALAR: Final = re.compile(rf'{_STRING}|[^ \t\r\n"\[{{]++(?=.)', re.DOTALL)
_TO_BRACKET: Final = re.compile(rf'(?:[^"\[\]{{}}]++|{_STRING})*+', re.DOTALL)
_PLACE: Final = re.compile(r" at line (\d+), column (\d+)$")


class Document(NamedTuple):
    """One input, and the number of lines and of further characters before it.

    ``lines_read`` is the number by which jq's messages name the input.
    """

    text: str
    line: int
    column: int
    lines_read: int

    def parse_error(self, message: str) -> str:
        """Return the message of ``fromjson`` for this text, with its place in the stream."""

        def in_stream(found: re.Match[str]) -> str:
            line, column = int(found[1]), int(found[2])
            return f" at line {self.line + line}, column {column + self.column * (line == 1)}"

        return _PLACE.sub(in_stream, message.partition(" (while parsing ")[0])


class Splitter:
    """Splits text, as it arrives, into JSON texts or, with ``by_lines``, into lines."""

    def __init__(self, *, by_lines: bool) -> None:
        self.pending = ""
        self._by_lines = by_lines
        self._line = self._column = 0
        # How much of an unfinished array or object has been scanned, and the depth there.
        self._scanned = self._depth = 0

    def feed(self, text: str, *, is_last: bool = False) -> list[Document]:
        """Return the inputs that this text completes; at the end, also an unfinished one."""
        text, at = self.pending + text, 0
        last_newline = text.rfind("\n")
        documents: list[Document] = []
        while True:
            if not self._by_lines and (space := _SPACE.match(text, at)):
                self._skip(space[0])
                at = space.end()
            end = self._end(text, at) or (len(text) if is_last else at)
            if end == at:
                self.pending = text[at:]
                return documents
            # With the blank that follows it, an invalid literal is not "at EOF".
            own = text[at : end + (not self._by_lines and text[end : end + 1].isspace())]
            line, column = self._line, self._column
            self._skip(text[at:end])
            documents.append(
                Document(
                    own, line, column, self._line + (end <= last_newline and not self._by_lines)
                )
            )
            at = end

    def _skip(self, text: str) -> None:
        self._line += text.count("\n")
        _, newline, rest = text.rpartition("\n")
        self._column = len(rest.encode()) + (0 if newline else self._column)

    def _end(self, text: str, start: int) -> int:
        """Return the index after the input that begins at ``start``; 0 if it is unfinished."""
        if self._by_lines:
            return text.find("\n", start) + 1
        if not text.startswith(("[", "{"), start):
            scalar = _SCALAR.match(text, start)
            return scalar.end() if scalar else 0
        at = start + self._scanned
        while (skipped := _TO_BRACKET.match(text, at)) and skipped.end() < len(text):
            at = skipped.end()
            if text[at] == '"':
                break
            self._depth += 1 if text[at] in "[{" else -1
            at += 1
            if not self._depth:
                self._scanned = 0
                return at
        self._scanned = at - start
        return 0
