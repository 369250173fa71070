"""Edits one line with readline's common keys, and draws it with a terminal's escape sequences."""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass
from typing import Final

from podwire.cli.virtual_shell.terminal import ESCAPE_SEQUENCE

MAX_HISTORY: Final = 500  # as in bash
# Each edit redraws the line; Linux's terminals accept 4,095 characters.
MAX_LINE_CHARS: Final = 16384

# One key, or a run of text.
KEY: Final = re.compile(rf"{ESCAPE_SEQUENCE}|\r\n|[^\x00-\x08\n-\x1f\x7f-\x9f]+|.", re.DOTALL)
# Other keys for the actions of Ctrl-A, E, B, F, P, N, H and D, and of Alt-B and F.
_ALIASES: Final = {
    **{
        f"\x1b{mode}{final}": key
        for mode in "[O"
        for final, key in zip("HFDCAB", "\1\5\2\6\20\16", strict=True)
    },
    "\x1b[1~": "\1",
    "\x1b[4~": "\5",
    "\x7f": "\b",
    "\x1b[3~": "\4",
    "\x1b\x7f": "\27",
    "\x1b[1;5D": "\x1bb",
    "\x1b[1;3D": "\x1bb",
    "\x1b[1;5C": "\x1bf",
    "\x1b[1;3C": "\x1bf",
}


def position_after(text: str, column: int, columns: int) -> tuple[int, int]:
    """Return the row and column after printable text that begins in ``column`` of row 0."""
    row = 0
    for character in text:
        is_wide = unicodedata.east_asian_width(character) in "WF"
        width = 0 if unicodedata.category(character) in ("Mn", "Me", "Cf") else 1 + is_wide
        row, column = (row + 1, width) if column + width > columns else (row, column + width)
    return (row + 1, 0) if column >= columns else (row, column)


@dataclass
class _Search:
    """A reverse incremental search; ``origin`` is the line, cursor and age that it began with."""

    origin: tuple[str, int, int]
    query: str = ""
    has_failed: bool = False


class LineEditor:
    """The line after a prompt, and the history.  Methods return what to write to the terminal."""

    def __init__(self) -> None:
        self.columns = 80
        self.line = ""
        self._cursor = 0
        # Where the line begins, and how many rows below that the terminal's cursor is.
        self._first_column = self._row = 0
        self._history: list[str] = []
        # How far back in the history the line is, and the line that was being typed before.
        self._age, self._draft = 0, ""
        self._killed = ""
        self._search: _Search | None = None
        self._last_query = ""

    @property
    def before_cursor(self) -> str:
        """The part of the line that completion sees."""
        return self.line[: self._cursor]

    @property
    def is_blank(self) -> bool:
        """Whether nothing is drawn; a search is drawn also while ``line`` is empty."""
        return not self.line and self._search is None

    def press(self, key: str) -> str:
        """Apply a match of ``KEY``; keys without an action do nothing."""
        key = _ALIASES.get(key, key)
        if self._search is not None:
            if self._press_in_search(self._search, key):
                return self.hide() + self.show()
            return self._end_search() + self.press(key)
        line, cursor = self.line, self._cursor
        match key:
            case "\22":  # Ctrl-R
                self._search = _Search((line, cursor, self._age))
                return self.hide() + self.show()
            case "\1" | "\5" | "\2" | "\6" | "\x1bb" | "\x1bf":
                self._cursor = self._target(key)
            case "\b" | "\4":
                self._remove(self._target("\2" if key == "\b" else "\6"))
            case "\25" | "\13" | "\27":  # Ctrl-U, K and W
                self._killed = self._remove(self._target(key)) or self._killed
            case "\20" | "\16":
                self._recall(self._age + (1 if key == "\20" else -1))
            case "\31":  # Ctrl-Y
                return self.insert(self._killed)
            case _ if _is_text(key):
                return self.insert(key)
        return "" if (line, cursor) == (self.line, self._cursor) else self.hide() + self.show()

    def insert(self, text: str) -> str:
        """Insert printable text at the cursor; raises OverflowError if the line gets too long."""
        line, cursor = self.line, self._cursor
        _check_length(len(line) + len(text))
        drawing = self._end_search()
        if not text:
            return drawing
        self.line, self._cursor = line[:cursor] + text + line[cursor:], cursor + len(text)
        if cursor == len(line):
            return drawing + self._draw_from(cursor)
        return drawing + self.hide() + self.show()

    def remember(self, line: str) -> None:
        """Add a line to the history, unless it is blank or repeats the last one."""
        if line.strip() and [line] != self._history[-1:]:
            self._history = [*self._history[1 - MAX_HISTORY :], line]

    def show(self, column: int | None = None) -> str:
        """Draw the line at the terminal's cursor, which is in ``column`` if that has changed."""
        if column is not None:
            self._first_column = column
        return "" if self.is_blank else self._draw_from(0)

    def hide(self) -> str:
        """Erase the line, and leave the terminal's cursor at its beginning."""
        rows, self._row = self._row, 0
        return _move(rows, self._first_column) + "\x1b[J"

    def finish(self, *, remember: bool) -> str:
        """Move the terminal's cursor behind the line, and begin an empty one."""
        drawing = self.press("\5")
        if remember:
            self.remember(self.line)
        self.line, self._cursor, self._row, self._age = "", 0, 0, 0
        return drawing

    def _press_in_search(self, search: _Search, key: str) -> bool:
        """Apply a key to the search; returns False for a key that accepts the match."""
        if key == "\7":  # Ctrl-G
            self._search = None
            self.line, self._cursor, self._age = search.origin
        elif key == "\22" and search.query:
            self._find(search, self._cursor - 1)
        elif key in ("\22", "\b") or _is_text(key):
            query = {"\22": self._last_query, "\b": search.query[:-1]}.get(key, search.query + key)
            _check_length(len(query))
            search.query = query
            self._find(search, self._cursor)
        else:
            return False
        return True

    def _find(self, search: _Search, last_start: int) -> None:
        """Go to the last match that begins by this index of the line, or to an older line."""
        query = search.query
        search.has_failed = False
        if not query:
            return
        if last_start >= 0 and (index := self.line.rfind(query, 0, last_start + len(query))) >= 0:
            self._cursor = index
            return
        for age in range(self._age + 1, len(self._history) + 1):
            older = self._history[-age]
            if older != self.line and query in older:
                self._recall(age)
                self._cursor = older.rfind(query)
                return
        search.has_failed = True

    def _end_search(self) -> str:
        """Accept the match, if a search is in progress."""
        if self._search is None:
            return ""
        self._last_query, self._search = self._search.query or self._last_query, None
        return self.hide() + self.show()

    def _target(self, key: str) -> int:
        """Return the index that a key moves to or deletes to."""
        line, cursor = self.line, self._cursor
        before, after = line[:cursor][::-1], line[cursor:]
        is_backward = key in ("\1", "\25", "\2", "\27", "\x1bb")
        word = {"\27": r"\s*\S*", "\x1bb": r"\W*\w*", "\x1bf": r"\W*\w*", "\2": ".?", "\6": ".?"}
        found = re.match(word.get(key, ".*"), before if is_backward else after)
        assert found
        step = -1 if is_backward else 1
        index = cursor + step * found.end()
        while 0 < index < len(line) and unicodedata.combining(line[index]):
            index += step
        return index

    def _remove(self, other_end: int) -> str:
        start, end = sorted((self._cursor, other_end))
        removed = self.line[start:end]
        self.line, self._cursor = self.line[:start] + self.line[end:], start
        return removed

    def _recall(self, age: int) -> None:
        if 0 <= age <= len(self._history):
            self._draft = self._draft if self._age else self.line
            self._age, self.line = age, self._history[-age] if age else self._draft
            self._cursor = len(self.line)

    def _draw_from(self, start: int) -> str:
        label = ""
        if (search := self._search) is not None:
            label = f"({'failed ' * search.has_failed}reverse-i-search)`{search.query}': "
        shown, cursor = (label + self.line).replace("\t", " "), len(label) + self._cursor
        last_row, last_column = position_after(shown, self._first_column, self.columns)
        self._row, column = position_after(shown[:cursor], self._first_column, self.columns)
        # A terminal wraps only at the next character.
        drawing = shown[start:] + (" \r" if last_row and not last_column else "")
        return drawing + (_move(last_row - self._row, column) if cursor < len(shown) else "")


def _is_text(key: str) -> bool:
    return unicodedata.category(key[0]) != "Cc" or key[0] == "\t"


def _check_length(length: int) -> None:
    if length > MAX_LINE_CHARS:
        raise OverflowError(f"a line has at most {MAX_LINE_CHARS} characters")


def _move(rows_up: int, column: int) -> str:
    return (f"\x1b[{rows_up}A" if rows_up else "") + f"\x1b[{column + 1}G"
