"""A pytest plugin that appends a run's outcomes and failures to the file of its step.

Without xdist, code that calls ``os._exit(0)`` ends pytest with the status of success.  Such a run
writes the line ``STARTED`` but no numbers, so its step fails.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import pytest

VARIABLE: Final = "PODWIRE_TEST_COUNTS"
STARTED: Final = "started"
# pytest's categories, by the outcome under which the summary counts them.
CATEGORIES: Final = {
    "passed": ("passed", "xpassed"),
    "failed": ("failed", "error"),
    "skipped": ("skipped", "xfailed"),
}
# The failures of a step that the summary repeats, and the characters of each.
MAX_FAILURES: Final = 5
MAX_MESSAGE: Final = 800


def pytest_configure(config: pytest.Config) -> None:
    # Neither xdist's workers nor the runs that tests start may count.
    if path := os.environ.pop(VARIABLE, None):
        config.pluginmanager.register(_Counter(Path(path)))


def _describe(report: pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", report.longrepr)
    return f"{report.nodeid}: {str(crash)[:MAX_MESSAGE]}"


class _Counter:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._append(STARTED)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        counts = {
            outcome: sum(len(terminalreporter.stats.get(each, ())) for each in categories)
            for outcome, categories in CATEGORIES.items()
        }
        failures = [
            _describe(report)
            for category in CATEGORIES["failed"]
            for report in terminalreporter.stats.get(category, ())
        ]
        self._append(json.dumps({"counts": counts, "failures": failures[:MAX_FAILURES]}))

    def _append(self, line: str) -> None:
        with self._path.open("a") as file:
            print(line, file=file)
