"""Records the errors of served code that no caller sees."""

from __future__ import annotations

import itertools
import sys
import sysconfig
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.installation import EMULATOR, IMPORT_ROOT
from podwire.testing.instances.imports import is_in_shared_import
from podwire.testing.instances.installed_paths import installed_paths

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

# Of one program: its warnings, and its failures of each type.  A repetition counts once.
MAX_ERRORS: Final = 20
# Above this number of failed tasks that nothing has awaited, they count as unhandled.
MAX_FAILED_TASKS: Final = 1000
# The innermost frames that are shown of a rejected call, and in a report.
MAX_FRAMES: Final = 12
_PODWIRE: Final = f"{Path(IMPORT_ROOT) / 'podwire'}/"
LIBRARIES: Final = (
    *(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")),
    *(f"{EMULATOR.parent / name}/" for name in ("emulator", "agents", "etcd")),
    _PODWIRE,
    "podwire/emulator/",  # in tracebacks, the compiled modules have relative paths
)
# Read once, because audit hooks call ``is_installed`` and must not open files.
_INSTALLED: Final = installed_paths(sys.path)
_LOOP_FILE: Final = "/asyncio/events.py"


class ErrorLog:
    """The errors of the program in one pod; any thread may add to it."""

    def __init__(self, pod: str = "") -> None:
        self._pod = pod
        # Each of these receives every exception.
        self.listeners: list[Callable[[BaseException], object]] = []
        # The failed assertions and rejected calls by their place, each with a text about it.
        self.failures: dict[str, tuple[BaseException, str]] = {}
        self.warnings: list[str] = []
        self._failed_tasks: list[Any] = []

    def add_exception(self, error: BaseException) -> None:
        """Record an exception that has been raised; only an assertion is a failure."""
        for each in failed_assertions(error):
            self._add_failure(failure_of(each), each, "")
        for listener in self.listeners:
            listener(error)

    def add_rejection(self, error: Exception) -> None:
        """Record the error for a call that is being rejected, which its caller may swallow."""
        # The frames outside the event loop are the test's.
        frames = traceback.extract_stack()[-2::-1]
        own = [*itertools.takewhile(lambda each: not each.filename.endswith(_LOOP_FILE), frames)]
        # Libraries probe the host while they are imported, as urllib3 does for IPv6.
        if not is_in_shared_import():
            callers = [each for each in own if not each.filename.startswith(_PODWIRE)]
            stack = "".join(traceback.format_list(callers[:MAX_FRAMES][::-1])).rstrip()
            self._add_failure(str(error), error, f"Rejected call in pod {self._pod}:\n{stack}")

    def add_warning(self, text: str) -> None:
        """Record a warning, which the end of the block issues."""
        if text not in self.warnings and len(self.warnings) < MAX_ERRORS:
            self.warnings.append(text)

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

    def _add_failure(self, place: str, error: BaseException, text: str) -> None:
        # Expected failures must not crowd out the others.
        if sum(type(each) is type(error) for each, _ in [*self.failures.values()]) < MAX_ERRORS:
            self.failures.setdefault(place, (error, text))


def is_installed(filename: str) -> bool:
    """Return whether a source file belongs to an installed package."""
    is_in_site = "/site-packages/" in filename or "/dist-packages/" in filename
    return is_in_site or filename.startswith(_INSTALLED)


def is_users(filename: str) -> bool:
    """Return whether a source file belongs to the code under test."""
    return not (is_installed(filename) or filename.startswith((*LIBRARIES, "<")))


def skip_to_users_code(entry: TracebackType | None) -> TracebackType | None:
    """Return a traceback from its first frame in the code under test, if it has one."""
    while entry is not None and not is_users(entry.tb_frame.f_code.co_filename):
        entry = entry.tb_next
    return entry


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


def is_assertion_type(kind: type[BaseException]) -> bool:
    """Return whether an exception is that of an assertion, or of ``pytest.fail``."""
    return issubclass(kind, AssertionError) or _is_pytest_failure(kind)


def _is_pytest_failure(kind: type[BaseException]) -> bool:
    return kind.__name__ == "Failed" and not issubclass(kind, Exception)


def failed_assertions(error: BaseException) -> list[BaseException]:
    """Return the failed assertions and calls of ``pytest.fail`` that led to an exception."""
    return [each for each in causes_of(error) if is_assertion_type(type(each))]


def has_users_assertion(error: BaseException) -> bool:
    """Return whether an assertion of the code under test failed, rather than a library's."""
    for each in failed_assertions(error):
        files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(each.__traceback__)]
        # The assertions of mocks and of ``TestCase`` raise on behalf of their caller.
        files = [file for file in files if "/unittest/" not in file]
        if _is_pytest_failure(type(each)) or (files and is_users(files[-1])):
            return True
    return False
