"""pytest rewrites the assertions of a user's files, and none of Podwire's."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# What pytest reads of a wheel's metadata; it marks the whole package "podwire" for rewriting.
WHEEL = {
    "METADATA": "Name: wheel-of-podwire\nVersion: 1\n",
    "RECORD": "podwire/__init__.py,,\n",
    "entry_points.txt": "[pytest11]\npodwire.pytest_plugin = podwire.pytest_plugin\n",
}
CONFTEST = """
import sys
IMPORTED_BY_PYTEST = sorted(name for name in sys.modules if name.startswith("podwire."))
from podwire import Addr

def pytest_report_header():
    return f"imported: {IMPORTED_BY_PYTEST}, conftest rewritten: {'@pytest_ar' in globals()}"
"""
TEST = """
import sys

def test_it():
    from podwire import Topology

    ours = [each for name, each in sys.modules.items() if name.startswith("podwire.emulator")]
    assert "podwire.emulator.net.topology" in sys.modules
    assert {type(each.__loader__).__name__ for each in ours} <= {
        "SourceFileLoader", "ExtensionFileLoader"
    }
    assert "@pytest_ar" in globals()
"""
MAIN = "import sys, pytest; sys.exit(pytest.main(sys.argv[1:]))"
TWICE = "import sys, pytest; sys.exit(pytest.main(sys.argv[1:]) or pytest.main(sys.argv[1:]))"
OTHER_PLUGINS = ("anyio", "asyncio", "hypothesispytest", "pytest_cov", "timeout", "cacheprovider")


def run(folder: Path, program: str, *options: str, test: str = "test_it.py") -> str:
    """Run pytest in a project that has a wheel's metadata on its path, and return the output."""
    files = {f"site/wheel_of_podwire-1.dist-info/{name}": text for name, text in WHEEL.items()}
    files |= {"pytest.ini": "", "conftest.py": CONFTEST}
    files |= {"site/early.py": "from podwire import UsageError", test: TEST}
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    disabled = [f"-pno:{name}" for name in OTHER_PLUGINS]
    done = subprocess.run(
        [sys.executable, "-P", "-c", program, "-Werror", *disabled, *options, test],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(folder / "site"), "PYTEST_ADDOPTS": ""},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "conftest rewritten: True" in done.stdout
    return done.stdout


def test_the_plugin_imports_almost_nothing_and_only_the_users_files_are_rewritten(
    tmp_path: Path,
) -> None:
    names = ("assertion_rewriting", "exports", "pytest_options", "pytest_plugin")
    hooks = ("failure_report", "fixture_setup", "phases", "state", "terminal_summary")
    modules = [f"podwire.{name}" for name in (*names, "testing", "testing.plugin")]
    modules += [f"podwire.testing.plugin.{name}" for name in hooks]
    assert f"imported: {modules}," in run(tmp_path, MAIN, "-pno:xdist")


@pytest.mark.thorough(
    repeats="test_the_plugin_imports_almost_nothing_and_only_the_users_files_are_rewritten"
)
@pytest.mark.parametrize(
    ("program", "options"),
    [
        (f"import podwire; {MAIN}", []),
        (TWICE, ["-p", "podwire.pytest_plugin"]),
        (MAIN, ["-p", "early"]),
        (MAIN, ["-p", "no:podwire.pytest_plugin"]),
        (MAIN, ["-n", "1"]),
    ],
    ids=["imported before", "second run", "earlier plugin", "without the plugin", "xdist"],
)
def test_other_ways_to_start_pytest(tmp_path: Path, program: str, options: list[str]) -> None:
    run(tmp_path, program, *options)


def test_a_users_directory_called_podwire_is_rewritten(tmp_path: Path) -> None:
    run(tmp_path, MAIN, "--import-mode=importlib", test="podwire/test_it.py")
