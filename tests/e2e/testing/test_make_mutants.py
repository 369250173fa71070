"""``make mutants`` tells caught mutants from survivors, on a small project with known gaps."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SOURCE: Final = """\
def is_expired(now, deadline):
    return now >= deadline


def is_valid(port, limit):
    return port < limit


def unused(a, b):
    return a + b
"""
TESTS: Final = """\
from podwire.agents.sample.rules import is_expired, is_valid

def test_expiry():
    assert is_expired(5, 5)

def test_port():
    assert is_valid(80, 65536)
"""
DEPENDENT_TESTS: Final = """\
from podwire.agents.sample.rules import is_valid

ports = []

def test_first():
    ports.append(80)

def test_second():
    assert is_valid(80, 65536) and ports
"""


def run_mutants(directory: Path, tests: str) -> subprocess.CompletedProcess[str]:
    files = {
        "agents/sample/rules.py": SOURCE,
        "tests/unit/test_rules.py": tests,
        "podwire/__init__.py": "",
        "conftest.py": "def pytest_addoption(parser): parser.addoption('--hypothesis-profile')\n",
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    (directory / "podwire/agents").symlink_to("../agents")
    return subprocess.run(
        [sys.executable, "-m", "tools.mutants", "agents/sample", "--jobs", "2"],
        cwd=directory,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


def test_the_report_lists_survivors_and_lines_that_no_test_executes(tmp_path: Path) -> None:
    result = run_mutants(tmp_path, TESTS)
    assert result.stdout.splitlines() == [
        "Testing 3 mutants.",
        "agents/sample/rules.py:6: survived in is_valid",
        "    - port < limit",
        "    + port <= limit",
        "agents/sample/rules.py:10: not executed in unused",
        "agents/sample: 1 of 3 caught (33%), 1 survived, 1 not executed",
    ], result.stderr
    assert (tmp_path / "agents/sample/rules.py").read_text() == SOURCE


@pytest.mark.parametrize(
    ("tests", "error"),
    [
        (TESTS.replace("5, 5", "4, 5"), "fails without any mutant: tests/unit/test_rules.py"),
        (DEPENDENT_TESTS, "test_second fails alone"),
    ],
    ids=["failing", "dependent"],
)
def test_a_test_that_fails_by_itself_gives_no_figure(
    tmp_path: Path, tests: str, error: str
) -> None:
    result = run_mutants(tmp_path, tests)
    assert result.returncode == 1
    assert error in result.stderr
    assert "caught" not in result.stdout
