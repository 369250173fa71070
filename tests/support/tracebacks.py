"""A pytest plugin that fails a test during which a component logs a traceback or gets a 403.

Components append their tracebacks to the file of ``base/traceback_log.py``, whether they run in
virtual time or in any process that inherits the environment.  A test that provokes one declares it
with ``@pytest.mark.expected_traceback(PATTERN)``.  Requests that a component's roles do not allow
are in the same file, and their marker is ``expected_denial(PATTERN)``.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import sys
import tempfile
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.traceback_log import DENIAL, VARIABLE, TracebackLog

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

MARKER: Final = "expected_traceback"
DENIAL_MARKER: Final = "expected_denial"
# Further tracebacks usually have the same cause.
MAX_SHOWN: Final = 3
# A bug of CPython: asyncio's streams log the ordinary cancellation of a connection's handler.
_CANCELLED_HANDLER: Final = "StreamReaderProtocol.connection_made.<locals>.callback(<Task cancel"
_TEST_MODULE: Final = re.compile(r"(^|\.)(tests|examples|test_\w+)(\.|$)")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", f"{MARKER}(pattern): components may log tracebacks that match this expression"
    )
    config.addinivalue_line(
        "markers", f"{DENIAL_MARKER}(pattern): components may get 403s that match this expression"
    )
    config.pluginmanager.register(_FailTracebacks())


class _FailTracebacks:
    def __init__(self) -> None:
        self._directory = Path(tempfile.mkdtemp(prefix="tracebacks-"))
        self._handler = TracebackLog()
        self._handler.addFilter(_is_from_component)
        self.pytest_runtest_logstart()

    def pytest_runtest_logstart(self) -> None:
        # Each fork that runs tests, as in `make mutants`, needs a separate file.
        self._file = self._directory / str(os.getpid())
        os.environ[VARIABLE] = str(self._file)
        logging.root.addHandler(self._handler)

    def pytest_unconfigure(self) -> None:
        logging.root.removeHandler(self._handler)
        shutil.rmtree(self._directory, ignore_errors=True)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        unexpected = [
            entry
            for entry in self._take()
            if _CANCELLED_HANDLER not in entry
            and not any(re.search(x.args[0], entry) for x in item.iter_markers(_marker_of(entry)))
        ]
        text = "\n\n".join(unexpected[:MAX_SHOWN])
        if unexpected and report.passed:
            report.outcome = "failed"
            marker = _marker_of(unexpected[0])
            what = "logged a traceback" if marker == MARKER else "lacks a permission"
            report.longrepr = (
                f"A component {what}:\n\n{text}\n\n"
                f"If the test provokes it, add @pytest.mark.{marker}(PATTERN)."
            )
        elif unexpected:
            report.sections.append(("Tracebacks of components", text))
        return report

    def _take(self) -> list[str]:
        """Return the distinct tracebacks since the previous call."""
        if not os.access(self._file, os.F_OK):
            return []
        taken = self._file.replace(self._file.with_suffix(".taken"))
        return [*dict.fromkeys(taken.read_text().split("\0")[:-1])]


def _marker_of(entry: str) -> str:
    return DENIAL_MARKER if entry.startswith(DENIAL) else MARKER


def _is_from_component(record: logging.LogRecord) -> bool:
    """Select the components' records in the root logger, which tests and served code share."""
    error = record.exc_info[1] if isinstance(record.exc_info, tuple) else None
    instances = sys.modules.get("podwire.testing.instances.instance")
    if error is None or (instances and instances.CURRENT.get() is not None):
        return False
    # asyncio also reports a virtual component that stops with an error for the user.
    is_exit = record.name == "asyncio" and record.getMessage().endswith(" failed")
    return any(
        _is_from_podwire(each) and not (is_exit and isinstance(each, PodwireError))
        for each in _ungrouped(error)
    )


def _ungrouped(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _ungrouped(each)
    else:
        yield error


def _is_from_podwire(error: BaseException) -> bool:
    """Whether an exception has passed through the emulator's code, and not through a test's."""
    frames = traceback.walk_tb(error.__traceback__)
    modules = [frame.f_globals.get("__name__", "") for frame, _ in frames]
    return not any(map(_TEST_MODULE.search, modules)) and any(
        each.startswith("podwire.") and not each.startswith("podwire.testing.") for each in modules
    )
