"""Fails the run for a warning that reports a defect of Podwire, which no filter can raise."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    import warnings

DEFECT: Final = re.compile(
    r"Podwire cannot patch |Podwire is .*tested|controller \S+ emits the event "
)


class DefectWarnings:
    """A plugin that sees the warnings which no test has expected with ``pytest.warns``."""

    def __init__(self) -> None:
        self._found: dict[str, str] = {}

    def pytest_warning_recorded(
        self, warning_message: warnings.WarningMessage, nodeid: str
    ) -> None:
        """Remember the first test that has caused each defect's warning."""
        if DEFECT.match(text := str(warning_message.message)):
            self._found.setdefault(text, nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fail a run that would have passed."""
        if self._found and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Explain the exit code."""
        for text, test in self._found.items():
            terminalreporter.write_line(f"FAILED {test} - {text}", red=True)
