"""Reads a stream of JSON values, one field of an object at a time.

Python's decoder cannot be interrupted.  It therefore gets a window of the text, which grows only
while the budget allows.
"""

from __future__ import annotations

import itertools
import json
import re
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.emulator.base.files.yaml_limits import MAX_DEPTH, TOO_DEEP, LimitError, utf8_size
from podwire.emulator.kube.manifests.cursor import ITEMS, START, ManifestError, TextPosition
from podwire.emulator.kube.manifests.scalars import json_number

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.base.files.yaml_limits import Budget
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.manifests.cursor import Warnings

# Characters; enough for the spec of most pods.
_FIRST_WINDOW: Final = 16 * 1024
# A number, a word or an escape sequence this close to a window's end may have been cut off.
_MARGIN: Final = 32
_SPACE: Final = re.compile(r"[ \t\n]*")
_DOCUMENT: Final = re.compile(r"[{\[]|null\s")
_BRACKET: Final = re.compile(r"[][{}]")


class NotJsonError(ManifestError):
    """The current document is not JSON, but it may be YAML."""


class JsonCursor:
    """A ``Cursor`` for the JSON documents at the start of a text.

    Raises NotJsonError and LimitError.  ``rest`` is where the first unfinished document begins.
    """

    def __init__(self, text: str, budget: Budget, warnings: Warnings) -> None:
        self._text, self._budget, self._warnings = text, budget, warnings
        self._offset = self._depth = 0
        self._place = self.rest = START
        self._repeated: list[str] = []
        decoder = json.JSONDecoder(
            object_pairs_hook=self._mapping, parse_float=_float, parse_constant=_reject_constant
        )
        self._decode = decoder.raw_decode

    def place(self) -> TextPosition:
        """See ``Cursor``."""
        line, column, known = self._place
        if lines := self._text.count("\n", known, self._offset):
            column = self._offset - self._text.rfind("\n", known, self._offset) - 1
        else:
            column += self._offset - known
        self._place = TextPosition(line + lines, column, self._offset)
        return self._place

    def documents(self) -> Iterator[None]:
        """See ``Cursor``."""
        self._advance(0)
        while _DOCUMENT.match(self._text, self._offset):
            yield
            self._take(",")
            self.rest = self.place()

    def value(self) -> Any:
        """See ``Cursor``."""
        value, source = self._decode_next()
        structure = _without_strings(source)
        self._check_depth(structure)
        self._budget.values += _count_values(structure)
        self._budget.size += utf8_size(source)
        self._budget.check()
        for key in self._repeated:
            self._warnings.repeated_key(self.place(), key)
        self._advance(len(source))
        return value

    def is_list(self) -> bool:
        """See ``Cursor``."""
        return self._text.startswith("[", self._offset)

    def is_mapping(self) -> bool:
        """See ``Cursor``."""
        return self._text.startswith("{", self._offset)

    def elements(self) -> Iterator[None]:
        """See ``Cursor``."""
        return self._members("]")

    def fields(self, mapping: Object) -> Iterator[None]:
        """See ``Cursor``."""
        for _ in self._members("}"):
            if not self._text.startswith('"', self._offset):
                raise self._error("expecting property name enclosed in double quotes")
            key = self.value()
            if not self._take(":"):
                raise self._error("expecting ':' delimiter")
            if key == ITEMS and self.is_list():
                yield
            elif key not in mapping:
                mapping[key] = self.value()
            else:
                place, earlier = self.place(), mapping[key]
                mapping[key] = self.value()
                if mapping[key] != earlier:
                    self._warnings.repeated_key(place, key)

    def detached(self, value: Any) -> Any:
        """See ``Cursor``."""
        return value

    def _members(self, closing: str) -> Iterator[None]:
        """Enter the current list or mapping, and stop at each of its members."""
        self._depth += 1
        if self._depth > MAX_DEPTH:
            raise LimitError(TOO_DEEP)
        self._advance(1)
        if not self._take(closing):
            yield
            while self._take(","):
                yield
            if not self._take(closing):
                raise self._error(f"expecting ',' or '{closing}'")
        self._depth -= 1

    def _error(self, problem: str, distance: int = 0) -> NotJsonError:
        """Return the error for a problem that is so many characters ahead, and move there."""
        self._offset += distance
        end = len(self._text.rstrip(" \t\n"))
        if self._offset >= end:
            self._offset, problem = end, "unexpected end of input; is the file truncated?"
        return NotJsonError(self.place(), f"invalid JSON: {problem}")

    def _take(self, character: str) -> bool:
        if not self._text.startswith(character, self._offset):
            return False
        self._advance(1)
        return True

    def _advance(self, length: int) -> None:
        """Pass so many characters, and the white space behind them."""
        space = _SPACE.match(self._text, self._offset + length)
        assert space is not None
        self._offset = space.end()

    def _decode_next(self) -> tuple[Any, str]:
        """Return the current value and its text."""
        length = _FIRST_WINDOW
        while True:
            window = self._text[self._offset : self._offset + length]
            is_last = len(window) < length
            self._repeated.clear()
            try:
                value, end = self._decode(window)
                if is_last or end < length - _MARGIN:
                    return value, window[:end]
            except json.JSONDecodeError as error:
                is_cut_off = error.pos >= length - _MARGIN or error.msg.startswith("Unterminated")
                if is_last or not is_cut_off:
                    problem = error.msg.removesuffix(" at").removesuffix(" starting")
                    raise self._error(problem[0].lower() + problem[1:], error.pos) from None
            except ValueError:
                raise self._error("this value has a number that is out of range") from None
            except RecursionError:
                raise LimitError(TOO_DEEP) from None
            structure = _without_strings(window)
            self._check_depth(structure)
            self._budget.check(_count_values(structure), length)
            length *= 2

    def _mapping(self, pairs: list[tuple[str, Any]]) -> Object:
        mapping = dict(pairs)
        if len(mapping) < len(pairs):
            self._repeated += dict.fromkeys(key for key, value in pairs if mapping[key] != value)
        return mapping

    def _check_depth(self, structure: str) -> None:
        allowed = MAX_DEPTH - self._depth
        if structure.count("[") + structure.count("{") > allowed:
            steps = (1 if bracket in "[{" else -1 for bracket in _BRACKET.findall(structure))
            if max(itertools.accumulate(steps)) > allowed:
                raise LimitError(TOO_DEEP)


def _without_strings(source: str) -> str:
    without_escapes = source.replace("\\\\", "").replace('\\"', "")
    return "".join(without_escapes.split('"')[::2])


def _count_values(structure: str) -> int:
    """Return the keys and values in JSON without strings; an empty list or mapping counts twice."""
    return 1 + sum(map(structure.count, ",:[{"))


def _float(text: str) -> float:
    return json_number(float(text))


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")
