"""Python's regular expressions with a time limit, for imitated programs that are not written in Go.

Python's engine backtracks, so a user's pattern such as ``(a*)*b`` could block a node's event loop
indefinitely.  The engine checks for signals, so a process-wide CPU timer interrupts it.  Pure code
must not import this module: its caller passes ``Pattern`` as a ``Compiler``.
"""

from __future__ import annotations

import atexit
import os
import re
import signal
import threading
from typing import TYPE_CHECKING, Any, Final, TypeVar

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    Compiler = Callable[[str, re.RegexFlag], "Pattern"]

_T = TypeVar("_T")

# One match may take up to two ticks of CPU time.  Ordinary patterns take microseconds
# for a line.
TICK_S: Final = 0.1
# Of a pattern in an error.
MAX_SHOWN_CHARS: Final = 100


class _TimeLimitError(BaseException):
    """Raised inside the engine; no ``except Exception`` on the way may take it."""


class _Watch:
    """Interrupts a call that spans two ticks of the process's CPU timer.

    The timer runs as long as there are calls: setting it for each would take longer than most.
    """

    def __init__(self) -> None:
        self._calls = 0
        # The number of the call that runs now; 0 for none.
        self._running = 0
        # What the last tick saw.
        self._seen = (0, 0)
        self._ticks = False

    def limit(self, call: Callable[..., _T], args: tuple[Any, ...]) -> _T:
        """Call a function; raises _TimeLimitError if it takes too long."""
        if threading.get_ident() != threading.main_thread().ident:
            return call(*args)  # it gets no signals, and no event loop waits for it
        if not self._ticks:
            self._ticks = True
            signal.signal(signal.SIGVTALRM, self._tick)
            signal.setitimer(signal.ITIMER_VIRTUAL, TICK_S, TICK_S)
        self._calls += 1
        outer, self._running = self._running, self._calls
        try:
            return call(*args)
        finally:
            self._running = outer

    def _tick(self, *_: object) -> None:
        now = self._calls, self._running
        before, self._seen = self._seen, now
        if now != before:
            return
        if self._running:
            self._running = 0
            raise _TimeLimitError
        self._ticks = False
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def forget(self) -> None:
        """For a forked process, which has no timer."""
        self._ticks = False


_WATCH: Final = _Watch()
os.register_at_fork(after_in_child=_WATCH.forget)
# While the interpreter exits there is no handler any more, and the signal would kill the process.
atexit.register(signal.setitimer, signal.ITIMER_VIRTUAL, 0)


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

    def _limited(self, call: Callable[..., _T], *args: Any) -> _T:
        try:
            return _WATCH.limit(call, args)
        except _TimeLimitError:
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
