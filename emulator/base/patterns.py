"""Python's regular expressions with a time limit, for imitated programs that are not written in Go.

Python's engine backtracks, so a user's pattern such as ``(a*)*b`` could block a node's event loop
indefinitely.  The engine checks for signals, so a process-wide CPU timer interrupts it.  Pure code
must not import this module: its caller passes ``Pattern`` as a ``Compiler``.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpu_limit import CpuLimitError, call_with_cpu_limit
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    Compiler = Callable[[str, re.RegexFlag], "Pattern"]


# For one match.  Ordinary patterns take microseconds for a line.
MAX_CPU_S: Final = 0.1
# Of a pattern in an error.
MAX_SHOWN_CHARS: Final = 100


class Pattern:
    """A compiled expression, with those methods of ``re.Pattern`` that are used here.

    Each raises UsageError if a match takes too long.
    """

    __slots__ = ("_compiled", "groupindex", "groups", "pattern")

    def __init__(self, text: str, flags: re.RegexFlag = re.NOFLAG) -> None:
        """Raise re.error for any expression that cannot be compiled."""
        try:
            self._compiled = re.compile(text, flags)
        except (OverflowError, RecursionError) as error:
            raise re.error(str(error)) from None
        self.pattern = text
        self.groups = self._compiled.groups
        self.groupindex = self._compiled.groupindex

    def _limited[T](self, call: Callable[..., T], *args: Any) -> T:
        try:
            return call_with_cpu_limit(MAX_CPU_S, call, *args)
        except CpuLimitError:
            shown = self.pattern[:MAX_SHOWN_CHARS]
            raise UsageError(
                f"the regular expression '{shown}' takes too long: it requires too much "
                "backtracking"
            ) from None

    def search(self, text: str, start: int = 0) -> re.Match[str] | None:
        return self._limited(self._compiled.search, text, start)

    def match(self, text: str, start: int = 0) -> re.Match[str] | None:
        return self._limited(self._compiled.match, text, start)

    def fullmatch(self, text: str) -> re.Match[str] | None:
        return self._limited(self._compiled.fullmatch, text)

    def finditer(self, text: str) -> Iterator[re.Match[str]]:
        found = self._compiled.finditer(text)
        while (match := self._limited(next, found, None)) is not None:
            yield match

    def split(self, text: str, count: int = 0) -> list[str | Any]:
        return self._limited(self._compiled.split, text, count)

    def sub(self, new: str | Callable[[re.Match[str]], str], text: str, count: int = 0) -> str:
        return self._limited(self._compiled.sub, new, text, count)

    def subn(
        self, new: str | Callable[[re.Match[str]], str], text: str, count: int = 0
    ) -> tuple[str, int]:
        return self._limited(self._compiled.subn, new, text, count)
