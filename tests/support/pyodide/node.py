"""Runs Python under Pyodide in Node.js, in the runtime that an export writes."""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import pytest

HERE = Path(__file__).parent
TIMEOUT_S = 1200

needs_node = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")


def run_script(site: Path, script: Path, *arguments: str, stderr: str = "") -> str:
    """Return what a script prints; ``stderr`` has all the warnings that it must print."""
    command = ("node", HERE / "run.mjs", site, script, *arguments)
    # Node.js makes a pipe non-blocking, so Pyodide's writes would fail when it is full.
    with tempfile.TemporaryFile("w+") as out:
        done = subprocess.run(
            command, stdout=out, stderr=subprocess.PIPE, text=True, timeout=TIMEOUT_S, check=False
        )
        assert (done.returncode, done.stderr) == (0, stderr), done.stderr
        out.seek(0)
        return out.read()


def in_pyodide(site: Path, *calls: list[Any], stderr: str = "") -> list[Any]:
    """Return the results of calls to ``scenarios.py``, each a function's name and its arguments."""
    return json.loads(run_script(site, HERE / "scenarios.py", json.dumps(calls), stderr=stderr))
