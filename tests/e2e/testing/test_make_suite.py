"""``make suite``, the gate of this repository, fails whenever a test does."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(shutil.which("make") is None, reason="make is not installed"),
]

MAKEFILE = ROOT / "Makefile"
PASSING = "def test_passes(): pass\n"
SERIAL = "@pytest.mark.serial\ndef test_serial(): assert {}\n"
FAILS_ONCE = """
def test_fails_once():
    ran_before = os.path.exists("ran")
    open("ran", "w").close()
    assert ran_before
"""
KILLS_ITS_WORKER = "def test_exits(): os._exit(0)\n"
# Only the plugins that the recipes need are loaded: the others would take most of the time.
PLUGINS = "-p xdist.plugin -p _hypothesis_pytestplugin"


def make_suite(directory: Path, tests: str) -> subprocess.CompletedProcess[str]:
    (directory / "pytest.ini").write_text("[pytest]\nmarkers = serial\n")
    (directory / "test_sample.py").write_text(f"import os, pytest\n{tests}")
    env = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    # The real Makefile, in a directory where `make setup` has nothing to do.
    (directory / "Makefile").symlink_to(MAKEFILE)
    for name in ("requirements-dev.lock", "pyproject.toml", ".installed"):
        (directory / name).touch()
    settings = ["VENV=.", f"BIN={Path(sys.executable).parent}", "WORKERS=1"]
    return subprocess.run(
        ["make", "suite", "PATHS=test_sample.py", "HYPOTHESIS_PROFILE=default", *settings],
        cwd=directory,
        env=env | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": PLUGINS},
        capture_output=True,
        text=True,
        check=False,
    )


def test_it_passes_if_all_tests_do(tmp_path: Path) -> None:
    done = make_suite(tmp_path, PASSING + SERIAL.format(True))
    assert (done.returncode, done.stdout.count("1 passed")) == (0, 2), done.stdout + done.stderr


@pytest.mark.parametrize(
    ("tests", "reported"),
    [
        (FAILS_ONCE + SERIAL.format(True), "test_fails_once"),
        (KILLS_ITS_WORKER + PASSING, "test_exits"),
        (PASSING + SERIAL.format(False), "test_serial"),
    ],
    ids=["flaky", "dead worker", "serial"],
)
def test_it_fails_if_any_test_does(tmp_path: Path, tests: str, reported: str) -> None:
    done = make_suite(tmp_path, tests)
    assert done.returncode != 0
    assert f"FAILED test_sample.py::{reported}" in done.stdout, done.stdout + done.stderr
