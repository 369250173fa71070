"""Runs Python under Pyodide in Node.js, in the runtime that an export writes."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

HERE = Path(__file__).parent
TIMEOUT_S = 1200

needs_node = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")


def run_script(site: Path, script: Path, *arguments: str) -> str:
    """Return what a script prints; it may print no error or warning."""
    command = ("node", HERE / "run.mjs", site, script, *arguments)
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout


def in_pyodide(site: Path, *calls: list[Any]) -> list[Any]:
    """Return the results of calls to ``scenarios.py``, each a function's name and its arguments."""
    return json.loads(run_script(site, HERE / "scenarios.py", json.dumps(calls)))
