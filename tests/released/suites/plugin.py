"""The pytest plugin for a release's tests.  It is copied there, because ``tests`` is theirs."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Generator

# In the release's directory; it has the path of the working tree and the expected failures.
SETTINGS_FILE: Final = "released-settings.json"
# One run without faults and one with them.  That is too few to find a planted bug, so
# test_example_replays.py covers those cases.
EXAMPLE_RUNS: Final = 2
_SETTINGS: Final = pytest.StashKey[dict[str, Any]]()


def pytest_configure(config: pytest.Config) -> None:
    """Stop unless this process and its children import the working tree."""
    config.stash[_SETTINGS] = json.loads((config.rootpath / SETTINGS_FILE).read_text())
    tree = Path(config.stash[_SETTINGS]["tree"])
    # The releases' tests start their processes with this PYTHONPATH.
    env = {**os.environ, "PYTHONPATH": str(config.rootpath)}
    child = (sys.executable, "-c", "import podwire; print(podwire.__file__, end='')")
    for file in (podwire.__file__, subprocess.check_output(child, env=env, text=True)):
        if Path(file).resolve().parents[1] != tree.resolve():
            raise pytest.UsageError(f"the tests import {file}; use the environment of {tree}")


def pytest_report_header() -> str:
    return f"under test, also in child processes: {Path(podwire.__file__).parent}"


def pytest_itemcollected(item: pytest.Item) -> None:
    marker = item.get_closest_marker("podwire")
    if item.nodeid.startswith("examples/") and marker and "explore" in marker.kwargs:
        marker.kwargs["explore"] = EXAMPLE_RUNS


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    unknown = config.stash[_SETTINGS]["failures"].keys() - {item.nodeid for item in items}
    if unknown:
        raise pytest.UsageError(f"expected failures without a test: {', '.join(sorted(unknown))}")
    planted = [item for item in items if item.name.endswith("[planted]")]
    config.hook.pytest_deselected(items=planted)
    items[:] = [item for item in items if item not in planted]
    return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Accept an expected failure only with its error, and fail it if it passes."""
    report = yield
    expected = item.config.stash[_SETTINGS]["failures"].get(item.nodeid)
    if expected and report.when == "call":
        if report.passed:
            report.outcome = "failed"
            report.longrepr = "It passes; remove it from expected_failures.toml."
        elif report.failed and expected["error"] in report.longreprtext:
            report.outcome = "skipped"
            report.wasxfail = expected["evidence"]
    return report
