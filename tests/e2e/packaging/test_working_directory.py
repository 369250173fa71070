"""What child interpreters import from a project's directory."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.installation import IMPORT_ROOT, python_command
from tests.support.other_packages import write_metadata
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

LOOK_FOR_HELPER = """
import importlib.util
from podwire.agents import networks
networks.installed()
print(importlib.util.find_spec("helper"))
"""


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "secrets.py").write_text("raise SystemExit('imported the wrong secrets.py')")
    (tmp_path / "helper.py").write_text("NAME = 'own'")
    (tmp_path / "own.py").write_text(
        "import helper, secrets\n"
        "from podwire.networks import Network\n"
        "class Own(Network): name = helper.NAME\n"
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)


def output_of(*arguments: str, runs_user_code: bool = True) -> str:
    command = python_command(*arguments, runs_user_code=runs_user_code)
    return subprocess.check_output(command, text=True).strip()


def test_a_project_without_extensions_is_not_importable() -> None:
    assert output_of("-c", LOOK_FOR_HELPER) == "None"


def test_other_processes_ignore_a_projects_entry_points(tmp_path: Path) -> None:
    write_metadata(tmp_path, "own", {"podwire.networks": {"own": "own:Own"}})
    assert output_of("-c", LOOK_FOR_HELPER, runs_user_code=False) == "None"


@pytest.mark.parametrize("network", ["own", "own.py"])
def test_a_network_imports_its_projects_modules_but_replaces_none(
    network: str, tmp_path: Path
) -> None:
    write_metadata(tmp_path, "own", {"podwire.networks": {"own": "own:Own"}})
    code = (
        "from podwire.agents.networks import from_argument, load\n"
        f"print(load(from_argument({network!r})).__name__)"
    )
    assert output_of("-c", code) == "Own"


def test_a_checkout_that_is_not_installed_finds_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(IMPORT_ROOT)
    monkeypatch.syspath_prepend(IMPORT_ROOT)
    assert output_of("-S", "-c", "import podwire; print(podwire.__file__)").startswith(IMPORT_ROOT)


def test_attached_tests_do_not_need_pythons_secrets_module() -> None:
    """pytest puts a suite's directory first on its own path, as ``-c`` does here."""
    subprocess.run([sys.executable, "-c", "import podwire.testing.attached.backend"], check=True)


def test_a_cluster_does_not_need_pythons_secrets_module() -> None:
    subprocess.run([sys.executable, "-c", "import podwire; podwire.Cluster()"], check=True)


@pytest.mark.parametrize("name", ["emulator", "agents", "etcd"])
def test_a_clone_has_no_second_copy_of_a_package(name: str) -> None:
    command = [sys.executable, "-c", f"import {name}"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert f"ImportError: import this package as podwire.{name}" in done.stderr
