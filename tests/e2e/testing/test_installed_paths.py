"""A library that pip has put into a directory of PYTHONPATH is not a part of the project."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import PODWIRE, environment

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e
FILES = {
    "vendor/counter/__init__.py": "imports = []",
    "vendor/counter-1.0.dist-info/RECORD": "counter/__init__.py,,\n../bin/counter,,\n",
    # It is in the same directory, and its name begins like the library's.
    "vendor/counter_client.py": "import counter\ncounter.imports.append(1)",
    "worker.py": """
import asyncio, counter_client
async def main():
    await asyncio.Event().wait()
""",
    "test_it.py": """
import counter, pytest
@pytest.mark.podwire(nodes=1, time="virtual")
async def test_it(podwire_cluster):
    async with podwire_cluster.serve("worker:main", name="worker", replicas=2):
        assert counter.imports == [1, 1]
""",
}


def test_pods_share_the_library_but_not_the_module_beside_it(tmp_path: Path) -> None:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    env = environment(tmp_path)
    env["PYTHONPATH"] += f":{tmp_path}/vendor"
    command = [sys.executable, "-m", "pytest", *PODWIRE]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout
