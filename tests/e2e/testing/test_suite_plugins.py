"""The suite's own plugins: a limit on hanging cleanup, and repetitions that CI leaves out."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

HANGING_CLEANUP: Final = """
import signal, pytest

@pytest.fixture
def stuck():
    yield
    try:
        signal.pause()
    finally:
        signal.pause()

@pytest.mark.timeout(0.5)
def test_fails(stuck): assert False

def test_next(): pass
"""
REPETITIONS: Final = """
import hypothesis, pytest
hypothesis.settings.register_profile("own", max_examples={examples})
hypothesis.settings.load_profile("own")

@pytest.mark.thorough
def test_large(): pass

@pytest.mark.thorough({pattern!r})
@pytest.mark.parametrize("network", ["flannel", "weave"])
def test_each(network): pass
"""


def run_pytest(directory: Path, source: str, *plugins: str) -> str:
    (directory / "test_a.py").write_text(source)
    options = [f"-p{plugin}" for plugin in plugins]
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-rA", *options],
        cwd=directory,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    return result.stdout + result.stderr


def test_the_run_continues_after_cleanup_that_hangs_twice(tmp_path: Path) -> None:
    out = run_pytest(tmp_path, HANGING_CLEANUP, "pytest_timeout", "tests.support.timeouts")
    assert "ERROR test_a.py::test_fails - Failed: Timeout" in out, out
    assert "PASSED test_a.py::test_next" in out


@pytest.mark.parametrize(
    ("examples", "passed"),
    [(25, ["each[flannel]"]), (100, ["large", "each[flannel]", "each[weave]"])],
)
def test_only_a_thorough_run_has_the_repetitions(
    tmp_path: Path, examples: int, passed: list[str]
) -> None:
    source = REPETITIONS.format(examples=examples, pattern="w*")
    out = run_pytest(tmp_path, source, "tests.support.thorough")
    assert re.findall(r"PASSED test_a.py::test_(\S+)", out) == passed, out


@pytest.mark.parametrize(
    ("pattern", "error"), [("calico", "has no case 'calico'"), ("*", "leaves no case to CI")]
)
def test_a_pattern_must_match_some_cases_but_not_all(
    tmp_path: Path, pattern: str, error: str
) -> None:
    source = REPETITIONS.format(examples=25, pattern=pattern)
    assert error in run_pytest(tmp_path, source, "tests.support.thorough")
