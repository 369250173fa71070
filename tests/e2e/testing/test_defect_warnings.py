"""This suite fails when Podwire warns of its own defect, although that warning is only shown."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize(("text", "code"), [("Podwire cannot patch a.b", 1), ("a one-way link", 0)])
def test_only_a_defect_fails_the_run(text: str, code: int, tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "from podwire.emulator.base.user_warnings import issue_warning\n"
        f"def test_it(): issue_warning({text!r}, RuntimeWarning)\n"
    )
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.conftest", "-W", "error::RuntimeWarning"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == code, done.stdout + done.stderr
    assert (f"FAILED test_it.py::test_it - {text}" in done.stdout) == bool(code)
