"""``make test`` and ``make suite`` run every test, and fail whenever a test or a check does."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.scheduling.plugin import BACKGROUND_NICENESS, read_files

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
ADDITIONAL = ("WAITING_WORKERS=1", "BACKGROUND_WORKERS=1")
RECORDS_ITS_WORKER = """
import os, pathlib
def test_records():
    worker = f"{os.environ['PYTEST_XDIST_WORKER']} {os.nice(0)}"
    pathlib.Path(__file__).with_suffix(".worker").write_text(worker)
"""


def make_suite(
    directory: Path, tests: str, *argv: str, target: str = "suite"
) -> subprocess.CompletedProcess[str]:
    (directory / "pytest.ini").write_text("[pytest]\nmarkers = serial\n")
    (directory / "test_sample.py").write_text(f"import os, pytest\n{tests}")
    (directory / "waiting.txt").touch()
    (directory / "background.txt").touch()
    env = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    # The real Makefile, in a directory where `make setup` has nothing to do.
    (directory / "Makefile").symlink_to(MAKEFILE)
    for name in ("requirements-dev.lock", "pyproject.toml", ".installed"):
        (directory / name).touch()
    env["PYTHONPATH"] = str(ROOT)
    settings = ["VENV=.", f"BIN={Path(sys.executable).parent}", "WORKERS=1"]
    settings += ["WAITING_WORKERS=0", "WAITING_FILES=waiting.txt"]
    settings += ["BACKGROUND_WORKERS=0", "BACKGROUND_FILES=background.txt"]
    return subprocess.run(
        ["make", target, "PATHS=test_sample.py", "HYPOTHESIS_PROFILE=default", *settings, *argv],
        cwd=directory,
        env=env | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": PLUGINS},
        capture_output=True,
        text=True,
        check=False,
    )


def test_it_passes_if_all_tests_do(tmp_path: Path) -> None:
    done = make_suite(tmp_path, PASSING + SERIAL.format(True), "CHECKS=setup", target="test")
    assert (done.returncode, done.stdout.count("1 passed")) == (0, 2), done.stdout + done.stderr


@pytest.mark.parametrize(
    ("target", "tests", "reported"),
    [
        ("test", FAILS_ONCE + SERIAL.format(True), "test_fails_once"),
        ("suite", KILLS_ITS_WORKER + PASSING, "test_exits"),
        ("suite", PASSING + SERIAL.format(False), "test_serial"),
        ("test", PASSING + SERIAL.format(False), "test_serial"),
    ],
    ids=["flaky", "dead worker", "serial", "serial in make test"],
)
def test_it_fails_if_any_test_does(tmp_path: Path, target: str, tests: str, reported: str) -> None:
    done = make_suite(tmp_path, tests, "CHECKS=setup", target=target)
    assert done.returncode != 0
    assert f"FAILED test_sample.py::{reported}" in done.stdout, done.stdout + done.stderr


def test_it_fails_if_a_static_check_does(tmp_path: Path) -> None:
    done = make_suite(tmp_path, PASSING, "CHECKS=missing", target="test")
    assert done.returncode != 0
    assert "static checks 2, parallel tests 0, serial tests 0" in done.stdout


def test_the_additional_workers_run_only_their_files(tmp_path: Path) -> None:
    kinds = ("busy", "waiting", "background")
    busy, waiting, background = ([f"test_{kind}_{n}" for n in range(4)] for kind in kinds)
    for name in busy + waiting + background:
        (tmp_path / f"{name}.py").write_text(RECORDS_ITS_WORKER)
    (tmp_path / "waiting.txt").write_text("".join(f"{name}.py\n" for name in waiting))
    (tmp_path / "background.txt").write_text("test_background_\n")
    done = make_suite(tmp_path, "", "PATHS=.", *ADDITIONAL, target="suite-parallel")
    assert "12 passed" in done.stdout, done.stdout + done.stderr
    workers = {path.stem: path.read_text() for path in tmp_path.glob("*.worker")}
    usual = os.nice(0)
    assert {workers[name] for name in busy} == {f"gw0 {usual}"}
    assert workers[waiting[0]] == f"gw1 {usual}"
    assert workers[background[0]] == f"gw2 {min(usual + BACKGROUND_NICENESS, 19)}"


def test_a_single_file_goes_to_a_regular_worker(tmp_path: Path) -> None:
    done = make_suite(tmp_path, PASSING, *ADDITIONAL, target="suite-parallel")
    assert "1 passed" in done.stdout, done.stdout + done.stderr


def test_the_serial_run_imports_only_files_with_the_mark(tmp_path: Path) -> None:
    (tmp_path / "test_other.py").write_text("raise ImportError\n")
    done = make_suite(tmp_path, SERIAL.format(True), "PATHS=.", target="suite-serial")
    assert (done.returncode, done.stdout.count("1 passed")) == (0, 1), done.stdout + done.stderr


def test_it_fails_if_the_serial_run_would_miss_a_test(tmp_path: Path) -> None:
    hidden = "pytestmark = getattr(pytest.mark, 'serial')\n"
    done = make_suite(tmp_path, hidden + PASSING, target="suite-parallel")
    assert done.returncode != 0
    assert "write pytest.mark.serial in its own file" in done.stdout + done.stderr


@pytest.mark.parametrize("name", ["waiting_files.txt", "background_files.txt"])
def test_the_listed_files_exist(name: str) -> None:
    files = read_files(ROOT / "tests/support/scheduling" / name)
    assert files
    assert [file for file in files if not (ROOT / file).exists()] == []
