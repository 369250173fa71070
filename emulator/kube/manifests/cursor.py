"""What the reader needs from a parser, and what a parser reports."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# Warnings of one file; a last one says that there are more.
MAX_WARNINGS: Final = 20
# Characters of a key that a message quotes.
MAX_KEY_LENGTH: Final = 80
ITEMS: Final = "items"


class TextPosition(NamedTuple):
    """A position in a text; lines count from 1, and columns and the offset from 0."""

    line: int
    column: int
    offset: int

    def __str__(self) -> str:
        return f"line {self.line}, column {self.column + 1}"


START: Final = TextPosition(1, 0, 0)


class ManifestError(UsageError):
    """A text cannot be read."""

    def __init__(self, place: TextPosition, problem: str) -> None:
        super().__init__(f"{place}: {problem}")
        self.place, self.problem = place, problem


class TooLargeError(ManifestError):
    """A text exceeds a limit."""


class Warnings:
    """The places where a text loses a value, which kubectl accepts without a word."""

    def __init__(self) -> None:
        self.found: list[tuple[TextPosition, str]] = []

    def repeated_key(self, place: TextPosition, key: str) -> None:
        """Report a key that has two different values."""
        hint = "is a line with --- missing?" if key in ("kind", "metadata") else "remove one"
        problem = f"the key {_quoted(key)} has two different values"
        self._add(place, f"{problem}, and the last one is used, as in kubectl; {hint}")

    def overridden_key(self, place: TextPosition, key: str) -> None:
        """Report a key whose value a later merge key replaces."""
        problem = f"<< replaces the value of the key {_quoted(key)}, as in kubectl"
        self._add(place, f"{problem}; to keep that value, put << before the key")

    def _add(self, place: TextPosition, text: str) -> None:
        if len(self.found) < MAX_WARNINGS:
            self.found.append((place, text))
        elif len(self.found) == MAX_WARNINGS:
            self.found.append((place, "more keys are repeated from here on"))


def _quoted(key: str) -> str:
    return json.dumps(key[:MAX_KEY_LENGTH])


class Cursor(Protocol):
    """A parser that is at a value, which is either read as a whole or entered."""

    def place(self) -> TextPosition:
        """Return where the current value begins."""

    def documents(self) -> Iterator[None]:
        """Stop at each document."""

    def value(self) -> Any:
        """Read the current value as a whole."""

    def is_list(self) -> bool:
        """Return whether the current value is a list that ``elements`` can enter."""

    def is_mapping(self) -> bool:
        """Return whether the current value is a mapping that ``fields`` can enter."""

    def elements(self) -> Iterator[None]:
        """Stop at each element of the current list."""

    def fields(self, mapping: Object) -> Iterator[None]:
        """Read the current mapping into ``mapping``, but stop at a list under the key ``items``."""

    def detached(self, value: Any) -> Any:
        """Return a value in a form that shares no list or mapping with any other."""
