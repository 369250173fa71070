"""``podwire learn replay``, with sessions that another process has recorded."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from podwire.agents import networks
from podwire.emulator.base.browser_mode import AS_IN_BROWSER
from tests.support.browser_session import replayed_by_command

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(300)]
ROOT = Path(__file__).parents[4]
# test_pyodide.py records the sessions of seed 1.
SEED = 2
COMMANDS = 20


@pytest.mark.thorough(
    repeats="tests/e2e/apps/browser/test_lesson_page.py::"
    "test_a_learner_solves_reloads_shares_and_hands_in_lessons"
)
@pytest.mark.parametrize("network", networks.NAMES)
def test_other_process_without_the_map_has_the_same_output(network: str) -> None:
    """The recording has no TLS either, whose signatures have random lengths."""
    recording = (sys.executable, "-X", AS_IN_BROWSER, "-m", "tests.support.random_session")
    log = subprocess.check_output([*recording, network, str(SEED), str(COMMANDS)], cwd=ROOT)
    assert replayed_by_command(log).endswith("The output is the same as in the recording.\n")


def test_a_node_that_restarts_under_a_map_has_the_same_addresses_in_the_replay() -> None:
    recording = (sys.executable, "-X", AS_IN_BROWSER, "-m", "tests.support.random_session")
    log = subprocess.check_output([*recording, "flannel", "1", "10"], cwd=ROOT)
    transcript = replayed_by_command(log)
    assert "ip neigh" in transcript.partition("healed: node-2")[2]
    assert transcript.endswith("The output is the same as in the recording.\n")


def test_endless_session_exits_with_2_at_the_time_limit() -> None:
    moment = {"at": 1, "output": "0:0"}
    busy = "dd if=/dev/zero bs=1M count=400000 | sha256sum"
    log = {
        "format": "podwire-session",
        "version": 1,
        "network": "flannel",
        "seed": 0,
        "inputs": [{"type": "command", "text": busy, **moment}],
        "end": {**moment, "at": 24 * 3600 * 1000},
    }
    command = (sys.executable, "-m", "podwire", "learn", "replay", "-", "--time-limit=3s")
    done = subprocess.run(command, input=json.dumps(log), capture_output=True, text=True)
    assert done.returncode == 2
    (error,) = done.stderr.splitlines()
    assert "exceeded its time limit of 3 s" in error
