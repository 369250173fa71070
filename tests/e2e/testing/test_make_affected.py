"""The programs behind ``make affected``, in a small repository."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.e2e

CHECK = "tests/unit/completeness/test_tables.py"
OWN = "tests/unit/agents/flannel/test_leases.py"
SLOW = "tests/e2e/test_plugin.py"
IGNORED = "tests/compose/test_engine.py"
PROJECT = {
    "pyproject.toml": "addopts = --ignore=tests/compose",
    "agents/flannel/leaser.py": "LEASE_S = 1\n",
    "podwire/options.py": "",
    CHECK: "",
    OWN: "",
    SLOW: 'run("--podwire-seed")',
    IGNORED: 'run("--podwire-seed")',
}
PRINT_ARGUMENTS = (sys.executable, "-c", "import sys; print(*sys.argv[1:]); sys.exit(7)")


def git(*arguments: str) -> None:
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    env = os.environ | {"GIT_CONFIG_GLOBAL": os.devnull}
    subprocess.run(["git", *identity, *arguments], check=True, capture_output=True, env=env)


def tool(name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a tool without any installed package."""
    command = [sys.executable, "-S", "-m", f"tools.suite.{name}", *arguments]
    env = os.environ | {"PYTHONPATH": str(ROOT)}
    return subprocess.run(command, env=env, capture_output=True, text=True, check=False)


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in PROJECT.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    git("init")
    git("add", ".")
    git("commit", "-m", "Begin")


@pytest.mark.parametrize("file", ["podwire/options.py", "podwire/untracked file.py"])
def test_slow_tests_are_listed_and_run_only_on_request(file: str) -> None:
    Path(file).write_bytes(b'add("--podwire-seed")  # \xff\n')
    assert tool("affected", "HEAD").stdout.split() == [CHECK, SLOW, IGNORED]

    fast = tool("affected", "--", "HEAD", *PRINT_ARGUMENTS)
    assert "  tests/e2e: plugin\n" in fast.stdout
    assert (fast.returncode, fast.stdout.splitlines()[-1]) == (7, CHECK)

    both = tool("affected", "--slow=1", "--", "HEAD", *PRINT_ARGUMENTS)
    assert "own:\n  tests/compose: engine\n" in both.stdout
    assert both.stdout.splitlines()[-1] == f"{CHECK} {SLOW}"


def test_the_unchanged_lines_of_a_module_select_tests_too() -> None:
    Path("podwire/options.py").write_text('add("--podwire-seed")\n')
    git("commit", "-am", "Add an option")
    Path("podwire/options.py").write_text('# New\nadd("--podwire-seed")\n')
    assert tool("affected", "HEAD").stdout.split() == [CHECK, SLOW, IGNORED]


def test_a_moved_file_selects_the_tests_of_its_former_package() -> None:
    git("mv", "agents/flannel/leaser.py", "podwire/leaser.py")
    git("rm", SLOW)
    assert tool("affected", "HEAD").stdout.split() == [OWN, CHECK]


def test_without_a_change_the_command_does_not_run() -> None:
    assert tool("affected", "--", "HEAD", *PRINT_ARGUMENTS).returncode == 0


@pytest.mark.parametrize(
    ("arguments", "error"),
    [(["--slow=yes", "HEAD"], "SLOW='yes' is invalid"), (["nosuch"], "set BASE to a commit")],
)
def test_bad_input_is_rejected(arguments: list[str], error: str) -> None:
    done = tool("affected", *arguments)
    assert done.returncode == 2
    assert error in done.stderr


def test_the_measurement_reports_a_miss_and_skips_the_oldest_commit() -> None:
    Path("agents/flannel/leaser.py").write_text("LEASE_S = 2\n")
    for test in (OWN, SLOW):
        Path(test).write_text("pass\n")
    git("commit", "-am", "Change")
    report = tool("recall").stdout
    assert f"misses {SLOW}\n" in report
    assert "Missed: 1 of 2 files, in 1 commits." in report
