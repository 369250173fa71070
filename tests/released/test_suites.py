"""The rules of ``make test-released``, on a small imitation of a release."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.released.suites.__main__ import run_tests
from tests.released.suites.selection import public_tests, with_optional_internals

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

FILE = "tests/sim/testing/test_api.py"
SOURCE = """
from podwire.emulator.base.errors import AnyError
from podwire.emulator.net.addr import Prefix, parse_ip
LIMIT = 1
def address(): return parse_ip("10.0.0.1")
def test_internal(address): pass
def test_exported(): return Prefix, AnyError
def test_limit(): return LIMIT
"""
RESULTS = """
def test_expected(): raise ValueError("corrected")
def test_other_error(): raise ValueError("broken")
def test_passes(): pass
"""
WARNINGS = """
import subprocess, sys
WARN = "import warnings; warnings.warn('new', RuntimeWarning)"
def test_here(): exec(WARN)
def test_in_a_program(): subprocess.run([sys.executable, "-c", WARN], check=True)
"""


def selected(root: Path, source: str) -> dict[str, str]:
    (root / FILE).parent.mkdir(parents=True, exist_ok=True)
    (root / FILE).write_text(source)
    return {name.removeprefix(f"{FILE}::"): code for name, code in public_tests(root).items()}


@pytest.fixture
def release(tmp_path: Path) -> Path:
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -ra --disable-plugin-autoload\n")
    (tmp_path / "test_it.py").write_text(RESULTS)
    return tmp_path


def test_a_test_whose_fixture_uses_an_internal_name_is_left_out(tmp_path: Path) -> None:
    assert [*selected(tmp_path, SOURCE)] == ["test_exported", "test_limit"]


def test_a_test_differs_only_if_something_that_it_uses_does(tmp_path: Path) -> None:
    old = selected(tmp_path, SOURCE)
    marked = SOURCE.replace("def test_exported", "@pytest.mark.thorough\ndef test_exported")
    new = selected(tmp_path, marked.replace("LIMIT = 1", "LIMIT = 2"))
    assert [name for name in old if old[name] != new[name]] == ["test_limit"]


def test_only_a_missing_public_name_keeps_a_file_from_loading(release: Path) -> None:
    for module, code in ("podwire.agents.moved", 0), ("podwire", pytest.ExitCode.INTERRUPTED):
        source = f"from {module} import (\n    MISSING,\n)\ndef test_passes(): pass\n"
        (release / "test_it.py").write_text(with_optional_internals(source))
        assert run_tests(release, []) == code


def test_an_expected_failure_must_fail_with_its_error(
    release: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    tests = [f"test_it.py::{name}" for name in re.findall(r"test_\w+", RESULTS)]
    failure = {"tests": tests, "error": "ValueError: corrected", "evidence": "Linux differs."}
    assert run_tests(release, [failure]) == 1
    assert re.findall(r"^([A-Z]+) test_it.py::(\w+)", capfd.readouterr().out, re.MULTILINE) == [
        ("XFAIL", "test_expected"),
        ("FAILED", "test_other_error"),
        ("FAILED", "test_passes"),
    ]


def test_warnings_can_be_errors_in_a_test_and_in_its_programs(
    release: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    (release / "test_it.py").write_text(WARNINGS)
    assert run_tests(release, []) == 0
    assert run_tests(release, [], warnings_are_errors=True) == 1
    assert "2 failed" in capfd.readouterr().out


def test_another_copy_of_podwire_stops_the_run(
    release: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    (release / "podwire").mkdir()
    (release / "podwire/__init__.py").touch()
    assert run_tests(release, []) == pytest.ExitCode.USAGE_ERROR
    assert f"the tests import {release}/podwire" in capfd.readouterr().err
