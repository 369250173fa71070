"""The current record and its fields."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.shell.awk.values import UNSET, Input, Value, to_text
from podwire.emulator.userland.shell.regex import compile_posix

# The limit of NF that a program can set.
MAX_FIELDS: Final = 100_000


@lru_cache(32)
def separator_of(text: str) -> Pattern | None:
    """What separates fields; None for blanks, the default."""
    if text == " ":
        return None
    if len(text) == 1 and text != "\\":
        return Pattern(re.escape(text))
    return compile_posix(text, extended=True)


def split(text: str, separator: str) -> list[str]:
    """The fields of a text; an empty separator gives its characters."""
    if not text:
        return []
    if not separator:
        return list(text)
    expression = separator_of(separator)
    if expression is None:
        return text.split()
    fields: list[str] = []
    at = 0
    for found in expression.finditer(text):
        if found.end() > found.start():
            fields.append(text[at : found.start()])
            at = found.end()
    return [*fields, text[at:]]


class Record:
    """``$0`` and its fields; either is made from the other when it is asked for."""

    def __init__(self) -> None:
        self._text: str | None = ""
        self._fields: list[Value] | None = []
        self._separator = " "

    def set(self, text: str, separator: str) -> None:
        """Begin a record; ``separator`` is the value of FS now."""
        self._text, self._fields, self._separator = text, None, separator

    def _split(self) -> list[Value]:
        if self._fields is None:
            self._fields = [Input(each) for each in split(self._text or "", self._separator)]
        return self._fields

    def get(self, index: int, joined_by: str) -> Value:
        """A field, or with index 0 the whole record."""
        if index < 0:
            raise UsageError("access to negative field")
        if index == 0:
            if self._text is None:
                self._text = joined_by.join([to_text(field) for field in self._fields or []])
            return Input(self._text)
        fields = self._split()
        return fields[index - 1] if index <= len(fields) else UNSET

    def put(self, index: int, value: Value) -> None:
        """Change a field; missing ones before it become empty."""
        if index < 1:
            raise UsageError("access to negative field")
        fields = self._split()
        if index > len(fields):
            self.resize(index)
        fields[index - 1] = value
        self._text = None

    @property
    def count(self) -> int:
        """NF."""
        return len(self._split())

    def resize(self, count: int) -> None:
        """Set NF."""
        if not 0 <= count <= MAX_FIELDS:
            raise UsageError(f"NF must be from 0 to {MAX_FIELDS}")
        fields = self._split()
        fields[count:] = [""] * (count - len(fields))
        self._text = None
