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

# The timer also runs while pytest formats a failure, where an interruption aborts the run.
@pytest.mark.timeout(3)
def test_fails(stuck): assert False

def test_next(): pass
"""
REPETITIONS: Final = """
import hypothesis, pytest
hypothesis.settings.register_profile("own", max_examples={examples})
hypothesis.settings.load_profile("own")

@pytest.mark.thorough(repeats="test_each")
def test_large(): pass

@pytest.mark.thorough("w*")
@pytest.mark.parametrize("network", ["flannel", "weave"])
def test_each(network): pass
"""
MARKED: Final = """
import pytest
thorough, parametrize = pytest.mark.thorough, pytest.mark.parametrize

{mark}
@parametrize("network", ["flannel", "weave"])
def test_{number}(network, size): pass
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
    source = REPETITIONS.format(examples=examples)
    out = run_pytest(tmp_path, source, "tests.support.thorough")
    assert re.findall(r"PASSED test_a.py::test_(\S+)", out) == passed, out


def test_a_mark_without_a_sibling_in_ci_fails_the_collection(tmp_path: Path) -> None:
    errors = {
        "@thorough('calico')": "has no case 'calico'",
        "@thorough('*')": "leaves no case to CI",
        "@thorough": "leaves no case to CI",
        "@parametrize('size', [pytest.param(9, marks=thorough)])": "leaves no case to CI",
        "pytestmark = thorough": "is on its module",
        "@thorough(repeat='test_a.py::test_each')": "has the unknown argument repeat",
        "@thorough(repeats='test_each')": "repeats test_each, which does not exist",
        "@thorough(repeats='gone.py::test_each')": "repeats gone.py::test_each, which does not",
        "@thorough(repeats='test_a.py::test_large')": "repeats test_a.py::test_large, which CI",
    }
    for number, mark in enumerate([*errors, "@thorough(repeats='test_a.py::test_each')"]):
        (tmp_path / f"test_{number}.py").write_text(MARKED.format(mark=mark, number=number))
    out = run_pytest(tmp_path, REPETITIONS.format(examples=25), "tests.support.thorough")
    for number, error in enumerate(errors.values()):
        assert f"the mark 'thorough' of test_{number} {error}" in out, out
    assert f"{len(errors)} errors during collection" in out


def test_a_unit_test_that_runs_a_process_fails(tmp_path: Path) -> None:
    (tmp_path / "tests/unit").mkdir(parents=True)
    source = "import os\ndef test_child(): os.system('true')\ndef test_next(): pass"
    (tmp_path / "tests/unit/test_b.py").write_text(source)
    out = run_pytest(tmp_path, "", "tools.suite.one_process")
    assert re.findall(r"ERROR \S+::(\w+)", out) == ["test_child"], out
