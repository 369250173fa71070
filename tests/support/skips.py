"""A pytest plugin that fails skipped tests, because they prove nothing.

It is active with ``PODWIRE_TEST_SKIPS=fail``, which ``.ci/run`` sets.  Elsewhere a test may skip
when it needs root or a program that is not installed.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from collections.abc import Generator

VARIABLE: Final = "PODWIRE_TEST_SKIPS"


def pytest_configure(config: pytest.Config) -> None:
    setting = os.environ.get(VARIABLE) or "allow"
    if setting not in ("allow", "fail"):
        raise pytest.UsageError(f"{VARIABLE} is {setting!r}; use allow or fail")
    if setting == "fail":
        config.pluginmanager.register(_FailSkips())


class _FailSkips:
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        return _checked((yield))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_make_collect_report(
        self,
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        return _checked((yield))


def _checked[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    # pytest also reports an expected failure as skipped.
    if not report.skipped or hasattr(report, "wasxfail"):
        return report
    *_, reason = report.longrepr
    report.outcome = "failed"
    report.longrepr = f"{reason}\nProvide what it needs in .ci/install-peers."
    return report
