"""``re2``, on RE2JS: a port of Go's engine to JavaScript, with the same syntax and linear time."""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

# RE2 spends about this much of ``max_mem`` on each instruction.
_INSTRUCTION_BYTES: Final = 12
_TOO_LARGE: Final = b"pattern too large"

# The loader registers this module.
_engine: Final[Any] = importlib.import_module("re2js").RE2JS
_ffi: Final[Any] = importlib.import_module("pyodide.ffi")


class error(Exception):  # noqa: N801, N818
    """An invalid pattern; the argument is ``b"PROBLEM: WHERE"``."""


@dataclass
class Options:
    """The options of ``compile``."""

    log_errors: bool = False
    max_mem: int = 8 * 1024 * 1024


class Match:
    """The place of a match and of its groups."""

    def __init__(self, matcher: Any, data: bytes) -> None:
        groups = range(matcher.groupCount() + 1)
        self._spans = [(matcher.start(group), matcher.end(group)) for group in groups]
        self._data = data

    def __getitem__(self, group: int) -> bytes:
        return self._data[slice(*self._spans[group])]

    def span(self) -> tuple[int, int]:
        """Return the offsets of the whole match."""
        return self._spans[0]

    def groups(self, default: bytes) -> list[bytes]:
        """Return the groups, with ``default`` for those that took no part."""
        return [default if begin < 0 else self._data[begin:end] for begin, end in self._spans[1:]]


class Pattern:
    """A compiled pattern, for UTF-8 input."""

    def __init__(self, pattern: bytes, options: Options) -> None:
        try:
            self._compiled = _engine.compile(pattern.decode())
        except _ffi.JsException as failure:
            problem = failure.error.replace("expression too large", _TOO_LARGE.decode())
            raise error(f"{problem}: {failure.input or ''}".encode()) from None
        self.pattern = pattern
        self.programsize: int = self._compiled.programSize()
        if self.programsize * _INSTRUCTION_BYTES > options.max_mem:
            raise error(_TOO_LARGE)
        self.groups: int = self._compiled.groupCount()
        names = self._compiled.namedGroups().object_entries()
        self.groupindex = {name.encode(): number for name, number in names}

    def finditer(self, data: bytes) -> Iterator[Match]:
        """Yield the successive matches."""
        matcher = self._compiled.matcher(_ffi.to_js(data))
        while matcher.find():
            yield Match(matcher, data)

    def search(self, data: bytes) -> Match | None:
        """Return the leftmost match."""
        return next(self.finditer(data), None)


compile: Final = Pattern


def purge() -> None:
    """Do nothing: this module has no cache."""
