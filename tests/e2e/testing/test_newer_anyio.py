"""With anyio's shared pool of workers, a test fails with advice instead of waiting forever."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.testing.instances.anyio_workers import PROBLEM
from tests.support.inner_pytest import ASYNCIO, PODWIRE, environment
from tests.support.paths import PEERS

if TYPE_CHECKING:
    from pathlib import Path

TESTS = """
import contextlib
import anyio.to_thread
import pytest

async def hide_the_error():
    with contextlib.suppress(Exception):
        await anyio.to_thread.run_sync(int)

@pytest.mark.podwire(nodes=1, dns=False)
async def test_in_a_pod(podwire_cluster):
    await podwire_cluster.call(hide_the_error)

@pytest.mark.podwire(nodes=1, dns=False, time="virtual")
async def test_in_virtual_time(podwire_cluster):
    await anyio.to_thread.run_sync(int)

@pytest.mark.podwire(nodes=1, dns=False)
async def test_outside_both(podwire_cluster):
    await podwire_cluster.call(anyio.sleep, 0)
    await anyio.to_thread.run_sync(int)
"""


def test_its_workers_are_rejected_only_in_pods_and_in_virtual_time(tmp_path: Path) -> None:
    if not (library := PEERS / "anyio-4.17").is_dir():
        pytest.skip("needs anyio 4.17: run .ci/install-peers")
    (tmp_path / "test_it.py").write_text(TESTS)
    # The warm pytest of other tests has already imported the locked anyio.
    command = [sys.executable, "-m", "pytest", *PODWIRE, *ASYNCIO, "-rA", "-vv"]
    env = environment(tmp_path) | {"PYTHONPATH": str(library)}
    out = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True).stdout
    for name in ("test_in_a_pod", "test_in_virtual_time"):
        (line,) = (each for each in out.splitlines() if f"FAILED test_it.py::{name} - " in each)
        assert PROBLEM in line, out
    assert "PASSED test_it.py::test_outside_both" in out, out
