"""Neither a thread of served code nor an open simulation keeps Python from exiting."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.e2e

ROOT = Path(__file__).parents[3]
SCRIPT = """
import os
from tests.unit.testing.test_stragglers import serve_and_stop, stragglers

stragglers.COMPUTING_S = stragglers.INTERRUPTION_S = 0.02
never_readable, _ = os.pipe()
assert serve_and_stop(lambda: os.read(never_readable, 1)).is_alive()
"""


def test_python_exits_although_a_native_call_never_returns() -> None:
    command = [sys.executable, "-c", SCRIPT]
    result = subprocess.run(command, cwd=ROOT, timeout=60, capture_output=True, check=False)
    assert (result.returncode, result.stderr) == (0, b"")


STILL_WORKING = """
import threading
from podwire.testing.serving.threads import threads_in_pods

def work():
    flags = threading.current_thread().daemon, threading.Thread().daemon
    threading.main_thread().join()
    threading.Event().wait(0.2)  # a daemon would not survive this
    print(*flags)

with threads_in_pods():
    threading.Thread(target=work).start()
"""


def test_python_waits_for_a_thread_that_is_not_abandoned() -> None:
    command = [sys.executable, "-c", STILL_WORKING]
    result = subprocess.run(command, timeout=60, capture_output=True, check=False)
    assert (result.returncode, result.stdout, result.stderr) == (0, b"False False\n", b"")


LEFT_OPEN = """
import asyncio, threading, time
from podwire.testing.simulation.simulation import Simulation

async def wait():
    try:
        await asyncio.Queue().get()
    except asyncio.CancelledError:
        print("cancelled")

async def main():
    tasks = [asyncio.create_task(each) for each in (wait(), asyncio.to_thread(time.sleep, 999))]
    await asyncio.sleep(1)
    return tasks

tasks = Simulation(1).run(main())
"""


def test_an_open_simulation_is_closed_at_exit() -> None:
    command = [sys.executable, "-c", LEFT_OPEN]
    result = subprocess.run(command, timeout=60, capture_output=True, check=False)
    assert (result.returncode, result.stdout, result.stderr) == (0, b"cancelled\n", b"")
