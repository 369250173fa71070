"""``make test-all`` runs every test once, and fails whenever a test or a check fails."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Mapping

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(shutil.which("make") is None, reason="make is not installed"),
]

GATE_FILES: Final = ("tests/unit/test_a.py", "tests/property/test_b.py", "tests/e2e/test_gate.py")
SIMULATION: Final = "tests/sim/test_e.py"
PEER_FILES: Final = ("tests/upstream/test_f.py", "tests/interop/test_g.py")
PROCESS_FILES: Final = ("tests/e2e/test_rest.py", "tests/new_tier/test_c.py", "examples/test_d.py")
ALL_FILES: Final = (*GATE_FILES, SIMULATION, *PEER_FILES, *PROCESS_FILES)
RECORDS = """
def record(name):
    with open("ran", "a") as file:
        print(os.path.relpath(__file__), name, file=file)

def test_concurrent(): record("concurrent")

@pytest.mark.serial
def test_serial(): record("serial")
"""
FAILS_ONCE = """
def test_fails_once():
    ran_before = os.path.exists("failed")
    open("failed", "w").close()
    assert ran_before
"""
# The make that runs this file exports its settings.
OF_OUTER_MAKE: Final = ("MAKE", "SHARD", "PYTEST_ARGS")
# Loading Hypothesis' plugin would take most of the time.
CONFTEST = "def pytest_addoption(parser): parser.addoption('--hypothesis-profile')\n"
PYTEST_INI = """[pytest]
markers = serial
addopts = -p xdist.plugin -p tests.support.skips -p tools.suite.counts -p tools.suite.shards
"""


def write_project(directory: Path, tests: Mapping[str, str]) -> None:
    """Write a small project that uses the real Makefile."""
    for name in ALL_FILES:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"import os, pytest\n{tests.get(name, RECORDS)}")
    (directory / "pytest.ini").write_text(PYTEST_INI)
    (directory / "conftest.py").write_text(CONFTEST)
    (directory / "Makefile").symlink_to(ROOT / "Makefile")
    # `make setup` has nothing to do.
    (directory / "locks").mkdir()
    for name in ("locks/requirements-dev.lock", "pyproject.toml", ".created", ".installed"):
        (directory / name).touch()


def make(
    directory: Path, tests: Mapping[str, str], *arguments: str, skips: str = "allow"
) -> tuple[int, str]:
    """Run make on a small project; return the exit code and the output."""
    write_project(directory, tests)
    settings = ["VENV=.", f"BIN={Path(sys.executable).parent}", "CPUS=1"]
    settings += [f"GATE_CLUSTERS={GATE_FILES[-1]}", "STATIC_CHECKS=setup", "PEER_BUILDS=setup"]
    settings += [f"GATE_UNIT_FIRST={GATE_FILES[0]}"]
    env = {name: value for name, value in os.environ.items() if not name.startswith(OF_OUTER_MAKE)}
    env |= {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        ["make", *settings, *arguments],
        cwd=directory,
        env=env | {"PODWIRE_TEST_SKIPS": skips},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


def test_every_test_runs_once_and_one_tier_at_a_time(tmp_path: Path) -> None:
    code, out = make(tmp_path, {}, "test-all")
    assert code == 0, out
    ran = iter((tmp_path / "ran").read_text().splitlines())
    for files, test in [
        (GATE_FILES, "concurrent"),
        (ALL_FILES, "serial"),
        ((SIMULATION,), "concurrent"),
        (PEER_FILES, "concurrent"),
        (PROCESS_FILES, "concurrent"),
    ]:
        assert {next(ran) for _ in files} == {f"{name} {test}" for name in files}
    assert re.search(r"^test-serial +\d+ s +\d+ s +9  ok$", out, re.MULTILINE), out
    assert out.splitlines()[-1] == "18 passed, 0 failed, 0 skipped"


def test_the_shards_together_run_every_test_once(tmp_path: Path) -> None:
    shares = []
    for number in "12":
        code, out = make(tmp_path / number, {}, "thorough", f"SHARD={number}/2")
        assert code == 0, out
        shares += (tmp_path / number / "ran").read_text().splitlines()
    assert len(shares) == len(set(shares)) == 2 * len(ALL_FILES)


def test_an_invalid_shard_runs_nothing(tmp_path: Path) -> None:
    code, out = make(tmp_path, {}, "thorough", "SHARD=0/2")
    assert code != 0
    assert out.count("'0/2' is not k/n") == 1, out


@pytest.mark.thorough("dead*", "serial", "simulation")
@pytest.mark.parametrize(
    ("target", "file", "test"),
    [
        ("test", GATE_FILES[0], FAILS_ONCE),
        ("test", GATE_FILES[2], "def test_needs_a_peer(): assert os.system('make -v') == 0"),
        ("test-rest", PROCESS_FILES[0], "def test_exits(): os._exit(0)"),
        ("test-rest", PROCESS_FILES[0], "@pytest.mark.serial\ndef test_serial(): assert False"),
        ("test-rest", SIMULATION, "def test_simulation(): assert False"),
    ],
    ids=["flaky", "host program in the gate", "dead worker", "serial", "simulation"],
)
def test_a_failed_test_fails_the_target(tmp_path: Path, target: str, file: str, test: str) -> None:
    code, out = make(tmp_path, {file: test}, target)
    assert code != 0
    assert f"FAILED {file}::" in out, out
    assert f"{file}::" in out.rpartition("\ntotal ")[2], out
    assert " passed, 1 failed, 0 skipped; failed steps: " in out


def test_a_test_that_exits_successfully_fails_the_gate(tmp_path: Path) -> None:
    code, out = make(tmp_path, {GATE_FILES[0]: "def test_exits(): os._exit(0)"}, "gate-unit-first")
    assert code != 0
    assert "gate-unit-first: pytest exited before the end of its run" in out, out


@pytest.mark.parametrize(("target", "fails"), [("check", True), ("test", False)])
def test_a_failed_static_check_fails_only_check(tmp_path: Path, target: str, fails: bool) -> None:
    code, out = make(tmp_path, {}, target, "STATIC_CHECKS=missing")
    assert (code != 0) == fails
    assert len((tmp_path / "ran").read_text().splitlines()) == len(GATE_FILES), out


def test_help_begins_with_six_targets_and_lists_each_target_once(tmp_path: Path) -> None:
    first, others = make(tmp_path, {}, "help")[1].split("\n\nLess often:\n")
    names = [line.split()[0] for line in f"{first}\n{others}".splitlines()]
    assert len(first.splitlines()) == 6
    assert names[:6] == ["setup", "demo", "affected", "test", "check", "generate"]
    described = re.findall(r"^([a-z-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert sorted(names) == sorted(described)


@pytest.mark.parametrize(
    "test",
    [
        "def test_a(): pytest.skip('no peer')",
        "@pytest.mark.skipif(True, reason='no peer')\ndef test_a(): pass",
        "pytest.skip('no peer', allow_module_level=True)",
    ],
    ids=["call", "mark", "module"],
)
def test_ci_fails_a_skipped_test(tmp_path: Path, test: str) -> None:
    code, out = make(tmp_path, {GATE_FILES[0]: test}, "gate-unit-first", skips="fail")
    assert code != 0
    assert "no peer\nProvide what it needs" in out, out
