"""podwire demo: a scenario in which every step must succeed."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, processes_of, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

DEMO = (sys.executable, "-m", "podwire.emulator.cli.main", "demo", "--name")


@pytest.mark.parametrize(
    ("network", "line"),
    [
        ("gossip", "The link is restored, and packets take the direct path again"),
        ("weave", "Cut the link between node-0 and node-1: node-2 forwards their packets"),
    ],
)
def test_every_step_of_the_demo_passes(network: str, line: str, home: Path) -> None:
    """test_proxy.py runs it with flannel, and test_installing.py with Calico."""
    podwire = Podwire(home, f"de{os.getpid()}")
    if shutil.which("kubectl", path=podwire.env["PATH"]) is None:
        pytest.skip("kubectl is not installed")
    # Weave drops a silent link after a minute.
    out = podwire.run([*DEMO, podwire.name, "--network", network], timeout_s=240).out
    assert re.search(r"✓ 1\d steps passed", out), out
    assert line in out
    assert podwire.name not in os.listdir(home)


def test_a_demo_that_is_killed_leaves_no_cluster(home: Path) -> None:
    podwire = Podwire(home, f"dk{os.getpid()}")
    if shutil.which("kubectl", path=podwire.env["PATH"]) is None:
        pytest.skip("kubectl is not installed")
    argv = [*DEMO, podwire.name]
    with subprocess.Popen(argv, env=podwire.env, stdout=subprocess.PIPE, text=True) as demo:
        assert demo.stdout is not None
        for line in demo.stdout:
            if "Stock kubectl sees the nodes" in line:
                break
        assert processes_of(podwire.name) != []
        demo.kill()
    wait_for("every process has ended", lambda: not processes_of(podwire.name))
    assert podwire.name not in os.listdir(home)


def test_the_demo_on_racks(home: Path) -> None:
    podwire = Podwire(home, f"dr{os.getpid()}")
    out = podwire.run([*DEMO, podwire.name, "--racks", "--network", "calico"], timeout_s=240).out
    assert "✓ 7 steps passed" in out, out
    assert "nexthop via 172.23.1.0 dev eth2" in out
    assert podwire.name not in os.listdir(home)
