"""Records the errors of served code that no caller sees, and reports them to the test."""

from __future__ import annotations

import sysconfig
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.installation import EMULATOR, IMPORT_ROOT
from podwire.emulator.base.user_warnings import PodwireWarning, issue_warning

if TYPE_CHECKING:
    from collections.abc import Callable

# Of one program; a repeated error counts once, and the first fatal one is always kept.
MAX_ERRORS: Final = 20
# Above this number of failed tasks that nothing has awaited, they count as unhandled.
MAX_FAILED_TASKS: Final = 1000
# The innermost frames that the report of a rejected call shows.
MAX_FRAMES: Final = 12
LIBRARIES: Final = (
    *(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")),
    *(f"{EMULATOR.parent / name}/" for name in ("emulator", "agents", "etcd")),
    f"{Path(IMPORT_ROOT) / 'podwire'}/",
    "podwire/emulator/",  # in tracebacks, the compiled modules have relative paths
)
# Each of these lists receives the errors of the ``serve`` blocks that exit.
COLLECTORS: Final[list[list[ServedError]]] = []


class ServedCodeWarning(PodwireWarning):
    """Served code raised an exception that it did not handle, or made a rejected call."""


class ServedError(NamedTuple):
    """``place`` is equal for repetitions of an error.  A fatal error fails a search."""

    place: str
    text: str
    error: BaseException
    is_fatal: bool


class ErrorLog:
    """The errors of the program in one pod; any thread may add to it."""

    def __init__(
        self, pod: str = "", on_exception: Callable[[BaseException], object] = lambda _: None
    ) -> None:
        self._pod = pod
        self._on_exception = on_exception
        self._entries: list[ServedError] = []
        self._failed_tasks: list[Any] = []

    def add_exception(self, error: BaseException) -> None:
        """Record an exception that has been raised."""
        text = f"Exception in pod {self._pod}:\n{''.join(traceback.format_exception(error))}"
        self._add(ServedError(failure_of(error), text, error, bool(_failed_assertions(error))))
        self._on_exception(error)

    def add_rejection(self, error: Exception) -> None:
        """Record the error for a call that is being rejected, which its caller may swallow."""
        stack = traceback.format_stack()[:-1]
        text = f"Rejected call in pod {self._pod}: {error}\n{''.join(stack[-MAX_FRAMES:])}"
        # Libraries probe the host while they are imported, as urllib3 does for IPv6.
        is_probe = any("<frozen importlib" in each for each in stack)
        self._add(ServedError(str(error), text, error, is_fatal=not is_probe))

    def add_warning(self, text: str, place: str = "") -> None:
        """Record a warning; those with the same ``place``, or else text, count once."""
        self._add(ServedError(place or text, text, ServedCodeWarning(text), is_fatal=False))

    def add_failed_task(self, task: Any) -> None:
        """Record a task's exception, unless the program retrieves it before ``settle``."""
        self._failed_tasks = [each for each in (*self._failed_tasks, task) if each._log_traceback]
        if len(self._failed_tasks) > MAX_FAILED_TASKS:
            self.settle()

    def settle(self) -> None:
        """Record the exceptions of the failed tasks that nothing has awaited."""
        while self._failed_tasks:
            if (task := self._failed_tasks.pop(0))._log_traceback:
                self.add_exception(task.exception())

    def _add(self, new: ServedError) -> None:
        known = [each for each in self._entries if each.is_fatal or not new.is_fatal]
        is_new = all(each.error is not new.error and each.place != new.place for each in known)
        if is_new and len(known) < MAX_ERRORS:
            self._entries.append(new)

    def report(self) -> None:
        """Warn of the errors, and pass them to the collectors."""
        for each in self._entries:
            warn(each.text)
        for collector in COLLECTORS:
            collector += self._entries


def is_installed(filename: str) -> bool:
    """Return whether a source file belongs to an installed package."""
    return "/site-packages/" in filename or "/dist-packages/" in filename


def is_users(filename: str) -> bool:
    """Return whether a source file belongs to the code under test."""
    return not (is_installed(filename) or filename.startswith((*LIBRARIES, "<")))


def failure_of(error: BaseException) -> str:
    """Return what two runs have in common if they fail in the same way."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    frames = traceback.walk_tb(error.__traceback__)
    places = [f"{f.f_code.co_filename}:{n}" for f, n in frames if is_users(f.f_code.co_filename)]
    return f"{type(error).__qualname__} at {places[-1] if places else 'an unknown place'}"


def causes_of(error: BaseException) -> list[BaseException]:
    """Return an exception, and recursively the members of its group or its explicit cause."""
    causes = [error]
    for each in causes:
        inner = each.exceptions if isinstance(each, BaseExceptionGroup) else (each.__cause__,)
        causes += [cause for cause in inner if cause is not None and cause not in causes]
    return causes


def _failed_assertions(error: BaseException) -> list[BaseException]:
    """Return the failed assertions and calls of ``pytest.fail`` that led to an exception."""
    causes = causes_of(error)
    return [e for e in causes if isinstance(e, AssertionError) or type(e).__name__ == "Failed"]


def has_users_assertion(error: BaseException) -> bool:
    """Return whether an assertion of the code under test failed, rather than a library's."""
    stacks = (traceback.extract_tb(each.__traceback__) for each in _failed_assertions(error))
    return any(stack and is_users(stack[-1].filename) for stack in stacks)


def warn(text: str) -> None:
    """Show a warning, also under ``-W error``: a test may provoke errors in served code."""
    issue_warning(text.rstrip(), ServedCodeWarning)
