"""With warnings as errors, only an ``assert`` on a failed result raises, on every Python."""

from __future__ import annotations

import os
import subprocess
import sysconfig
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT
from tests.support.pythons import python_of

if TYPE_CHECKING:
    from pathlib import Path

ASSERTS = (
    "assert failed",
    "assert failed, 'why'",
    "assert one and failed",
    "assert failed or one",
    "assert one == 1 and failed",
    "assert failed and one == 1",
    "assert (\n one == 1\n and failed\n and one < 2\n)",
    "assert all([one, failed])",
    "assert bool(failed)",
    "assert not not failed",
    "if one: assert failed",
)
OTHERS = (
    "if failed: pass",
    "if failed: assert one",
    "if failed:\n assert one == 1",
    "if not failed:\n raise AssertionError",
    "assert one\nwhile failed: break",
    "assert one; value = failed or one; assert value is failed",
    "value = bool(failed)",
)
PROGRAM = """
import warnings
from podwire.emulator.base.truth_tests import warn_of_truth_test

class Failed:
    def __bool__(self):
        warn_of_truth_test("it failed", ".ok")
        return True

failed, one = Failed(), 1

def outcome(function):
    with warnings.catch_warnings(record=True, action="error") as shown:
        try:
            function()
        except RuntimeWarning:
            return "raised"
    return "shown" if shown else "silent"

def test_all():
    print("outcomes", *map(outcome, functions))

functions = []
"""


def program() -> str:
    bodies = (each.replace("\n", "\n ") for each in (*ASSERTS, *OTHERS))
    return PROGRAM + "".join(f"@functions.append\ndef _():\n {body}\n" for body in bodies)


@pytest.mark.parametrize("version", ["3.11", "3.12", "3.13", "3.14", "3.15"])
@pytest.mark.parametrize("runner", ["without source", "pytest"])
def test_only_an_assert_raises(version: str, runner: str, tmp_path: Path) -> None:
    if runner == "pytest":
        (tmp_path / "test_it.py").write_text(program())
        arguments = ["-m", "pytest", "-qs"]
    else:
        arguments = ["-c", program() + "test_all()"]
    variables = {
        "PYTHONPATH": os.pathsep.join((str(ROOT), sysconfig.get_path("purelib"))),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    done = subprocess.run(
        [python_of(version), *arguments],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    outcomes = done.stdout.partition("outcomes")[2].splitlines()[0].split()
    expected = dict.fromkeys(ASSERTS, "raised") | dict.fromkeys(OTHERS, "shown")
    assert dict(zip(expected, outcomes, strict=True)) == expected
