"""What the README shows works in real time on macOS, or on Linux under its imitation."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support import macos
from tests.support.guide_sections import readme_project
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# A process's second cluster is forked by the warm process.
SECOND_TEST = """
import podwire, pytest

async def test_another_cluster(podwire_cluster):
    async with podwire.Cluster(nodes=1, dns=False) as cluster:
        async with cluster.crash("node-0"):
            pass
        assert (await cluster.exec("node-0", "hostname")).stdout == "node-0\\n"
        with pytest.raises(podwire.UsageError, match="needs Linux"):
            async with cluster.run(["true"], name="app"):
                pass
"""


@pytest.fixture
def podwire(tmp_path: Path) -> Podwire:
    (home := tmp_path / "home").mkdir()
    podwire = Podwire(home, f"mac{os.getpid()}")
    podwire.is_warm = False
    podwire.env["PYTHONPATH"] = macos.environment()["PYTHONPATH"]
    return podwire


def test_the_readmes_test_passes(
    podwire: Podwire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = readme_project()
    files["test_prices.py"] += SECOND_TEST
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    options = ("--disable-plugin-autoload", "-p", "podwire.pytest_plugin", "-c", os.devnull)
    command = [sys.executable, "-m", "pytest", *options, f"--rootdir={tmp_path}", "test_prices.py"]
    assert "2 passed" in podwire.run(command, timeout_s=240).out


@pytest.mark.thorough(
    repeats="tests/e2e/apiserver/test_proxy.py::"
    "test_the_demo_passes_behind_a_proxy_and_without_kubectl"
)
def test_the_demo_passes(podwire: Podwire) -> None:
    command = ["podwire", "demo", "--overview", "--name", podwire.name]
    assert "steps passed" in podwire.run(command, timeout_s=240).out
    assert podwire.name not in os.listdir(podwire.home)


@pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")
def test_components_run_in_terminals(podwire: Podwire) -> None:
    podwire.env["SHELL"] = "/bin/sh"
    out = podwire.podwire("demo", "--tmux", "--detach", "--nodes", "2").out
    tmux = shlex.split(out.splitlines()[-2])
    tmux = tmux[tmux.index("tmux") : -1]
    try:
        address = podwire.status()["nodes"][1]["ip"]
        assert "1 received" in podwire.node("node-0", "ping", "-c1", "-W60", address).out
        podwire.podwire("crash", "node-1")
        podwire.run([*tmux, "send-keys", "exit", "Enter"])
        wait_for("the cluster is removed", lambda: podwire.name not in os.listdir(podwire.home))
    finally:
        podwire.run([*tmux, "kill-server"], check=False)
