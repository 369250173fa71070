"""A pytest plugin that fails a run in which a test was skipped."""

from __future__ import annotations

import pytest


def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter.stats.get("skipped"):
        reporter.write_line("\nNo test may be skipped with the lowest versions.", red=True)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
