"""A cluster in the foreground: its terminal shows the events of every component."""

from __future__ import annotations

import os
import resource
import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_foreground_output_and_logs_include_messages_from_all_components(home: Path) -> None:
    podwire = Podwire(home, f"f{os.getpid()}")
    screen = home / "up.screen"
    command = [sys.executable, "-m", "podwire", "up", "--name", podwire.name, "--nodes", "2"]
    with (
        screen.open("wb") as terminal,
        subprocess.Popen(
            command, env=podwire.env, stdout=subprocess.DEVNULL, stderr=terminal
        ) as up,
    ):
        try:
            wait_for(
                "the cluster is up",
                lambda: (
                    (done := podwire.podwire("status", "-o", "json", check=False)).code == 0
                    and '"up": true' in done.out
                ),
                within_s=60.0,
            )
            os.kill(podwire.status()["nodes"][1]["pid"], signal.SIGKILL)
            for line in (
                "W supervisor: node-1 exited (killed by SIGKILL), restarting",
                "I node-1: ready: node node-1",
            ):
                wait_for(f"it shows {line!r}", lambda line=line: line in screen.read_text())
            logs = podwire.podwire("logs").out.splitlines()
            assert logs == sorted(logs, key=lambda line: line[:12])
            assert any(" I etcd: ready" in line for line in logs)
            assert sum(" I node-1: ready: node node-1" in line for line in logs) == 2
        finally:
            up.send_signal(signal.SIGINT)
            up.wait(30)
    assert up.returncode == 0


def test_nohup_keeps_a_cluster_when_its_terminal_closes(home: Path) -> None:
    podwire = Podwire(home, f"h{os.getpid()}")
    shell = ["sh", "-c", 'ulimit -Sn 512 && exec nohup "$@"', "sh"]
    command = [*shell, sys.executable, "-m", "podwire", "up", "--name", podwire.name]
    with subprocess.Popen(
        [*command, "--nodes", "1"], env=podwire.env, stdout=subprocess.PIPE, text=True
    ) as up:
        try:
            assert up.stdout is not None
            assert any(line == "Press Ctrl-C to stop the cluster.\n" for line in up.stdout)
            up.send_signal(signal.SIGHUP)
            status = podwire.status()
            assert status["up"]
            for role in (status["supervisor"], status["etcd"], *status["nodes"]):
                soft, hard = resource.prlimit(role["pid"], resource.RLIMIT_NOFILE)
                assert soft == hard, "a process did not raise its limit of open files"
        finally:
            up.send_signal(signal.SIGTERM)
            up.wait(30)
    assert up.returncode == 0
