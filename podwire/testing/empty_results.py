"""Warns when a check passes only because a stopped daemon has left a result empty.

``all(s.up for s in sessions)`` is true without any session.  Such a check iterates over the result,
whereas one that expects it to be empty, such as ``not sessions`` or ``sessions == ()``, does not.
"""

from __future__ import annotations

import contextlib
import sys
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Self

from podwire.emulator.base.user_warnings import issue_warning

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator
    from types import FrameType

# Of one cluster; a test that has so many has been told enough.
MAX_WARNINGS: Final = 1000
_COMPREHENSIONS: Final = ("<genexpr>", "<listcomp>", "<setcomp>", "<dictcomp>")


class Notice(NamedTuple):
    """A warning about one line of the user's code, and those that its cluster has already shown."""

    text: str
    shown: set[str]

    def show(self) -> None:
        """Warn, unless that would be a repetition."""
        if self.text not in self.shown and len(self.shown) < MAX_WARNINGS:
            self.shown.add(self.text)
            issue_warning(self.text)


class _Attempt:
    """One evaluation of a condition of ``until``."""

    def __init__(self) -> None:
        self.notices: dict[str, Notice] = {}
        self.is_open = True

    def succeed(self) -> None:
        """Show the warnings, since the condition has ended the wait."""
        for notice in self.notices.values():
            notice.show()


_ATTEMPT: Final[ContextVar[_Attempt | None]] = ContextVar("attempt", default=None)


@contextlib.contextmanager
def deferring_warnings() -> Generator[_Attempt]:
    """Hold the warnings back, because a condition that is not met has misled nobody."""
    attempt = _Attempt()
    token = _ATTEMPT.set(attempt)
    try:
        yield attempt
    finally:
        attempt.is_open = False  # a task inherits the context, and may outlive the block
        _ATTEMPT.reset(token)


class EmptyResult(tuple[Any, ...]):
    """An empty tuple that warns when it is iterated."""

    _getter: str
    _cause: str
    _shown: set[str]

    def __new__(cls, getter: str, cause: str, shown: set[str]) -> Self:
        """``cause`` describes the daemon, and ``shown`` collects the warnings of one cluster."""
        self = super().__new__(cls)
        self._getter, self._cause, self._shown = getter, cause, shown
        return self

    def __reduce__(self) -> tuple[type[tuple[Any, ...]], tuple[()]]:
        return tuple, ()

    def __iter__(self) -> Iterator[Any]:
        frame = _enclosing_function(sys._getframe(1))
        names, getter = frame.f_code.co_names, self._getter
        # ``any`` is false for an empty result, and ``not any`` expects that there is nothing.
        if "all" in names or "any" not in names:
            notice = Notice(
                f"{frame.f_code.co_filename}:{frame.f_lineno}: {getter}() is empty, and "
                f"{self._cause}, so a check of every item passes; also require an item, as in "
                f"'{getter} and all(…)', or test 'not {getter}' if you expect none",
                self._shown,
            )
            if (attempt := _ATTEMPT.get()) is not None and attempt.is_open:
                attempt.notices[notice.text] = notice
            else:
                notice.show()
        return iter(())


def _enclosing_function(frame: FrameType) -> FrameType:
    while frame.f_code.co_name in _COMPREHENSIONS and frame.f_back is not None:
        frame = frame.f_back
    return frame
