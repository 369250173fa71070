"""Regular expressions of users, which may not take for ever.

Python's engine tries every way in which a pattern like ``(a*)*b`` could match, and a node's event
loop would wait for ages.  It looks for signals meanwhile, so a timer of processor time ends it.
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

_T = TypeVar("_T")

# One match may take up to two ticks of processor time.  Patterns that people need take microseconds
# for a line.
TICK_S: Final = 0.1
# Of a pattern in an error.
MAX_SHOWN_CHARS: Final = 100


class _EndedError(BaseException):
    """Raised inside the engine; no ``except Exception`` on the way may take it."""


class _Watch:
    """Ends calls in which two ticks of the process's timer of processor time fall.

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
        """Call a function; raises _EndedError if it takes too long."""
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
            raise _EndedError
        self._ticks = False
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def forget(self) -> None:
        """For a forked process, which has no timer."""
        self._ticks = False


_WATCH: Final = _Watch()
os.register_at_fork(after_in_child=_WATCH.forget)
# While the interpreter ends there is no handler any more, and the signal would kill the process.
atexit.register(signal.setitimer, signal.ITIMER_VIRTUAL, 0)


class Pattern:
    """A compiled expression, with those methods of ``re.Pattern`` that are used here.

    Each raises UsageError if a match takes too long.
    """

    __slots__ = ("_own", "groupindex", "groups", "pattern")

    def __init__(self, text: str, flags: re.RegexFlag = re.NOFLAG) -> None:
        """Raises what ``re.compile`` does."""
        self._own = re.compile(text, flags)
        self.pattern = text
        self.groups = self._own.groups
        self.groupindex = self._own.groupindex

    def _limited(self, call: Callable[..., _T], *args: Any) -> _T:
        try:
            return _WATCH.limit(call, args)
        except _EndedError:
            shown = self.pattern[:MAX_SHOWN_CHARS]
            raise UsageError(
                f"the regular expression '{shown}' takes too long: it requires too much "
                "backtracking"
            ) from None

    def search(self, text: str, start: int = 0) -> re.Match[str] | None:
        return self._limited(self._own.search, text, start)

    def match(self, text: str, start: int = 0) -> re.Match[str] | None:
        return self._limited(self._own.match, text, start)

    def fullmatch(self, text: str) -> re.Match[str] | None:
        return self._limited(self._own.fullmatch, text)

    def finditer(self, text: str) -> Iterator[re.Match[str]]:
        found = self._own.finditer(text)
        while (match := self._limited(next, found, None)) is not None:
            yield match

    def split(self, text: str, count: int = 0) -> list[str | Any]:
        return self._limited(self._own.split, text, count)

    def sub(self, new: str | Callable[[re.Match[str]], str], text: str, count: int = 0) -> str:
        return self._limited(self._own.sub, new, text, count)

    def subn(
        self, new: str | Callable[[re.Match[str]], str], text: str, count: int = 0
    ) -> tuple[str, int]:
        return self._limited(self._own.subn, new, text, count)
