"""Clusters that stop without being taken down: no process is left, and 'down' removes the rest."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, processes_of, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

UP = (sys.executable, "-m", "podwire.cli.main", "up", "--nodes", "1", "--name")


@pytest.fixture
def podwire(tmp_path: Path) -> Iterator[Podwire]:
    """A name with no cluster in a home whose path is too long for a unix socket's."""
    made = Podwire(tmp_path / 'it\'s a "long" päth' / ("d" * 60), f"end{os.getpid()}")
    with tempfile.TemporaryDirectory(prefix="pw-") as short:
        # Caches are no part of a cluster.
        made.env |= {"TMPDIR": short, "HOME": str(tmp_path)}
        yield made
        wait_for("every process has ended", lambda: not processes_of(made.name))
        assert os.listdir(short) == []


def test_a_cluster_whose_home_was_removed_stops_and_frees_its_name(
    podwire: Podwire,
) -> None:
    podwire.podwire("up", "--nodes", "2", "--detach")
    first = podwire.status()
    pids = [first["supervisor"]["pid"], *(node["pid"] for node in first["nodes"])]
    shutil.rmtree(podwire.home)
    podwire.podwire("up", "--nodes", "1", "--detach")
    wait_for("the first has ended", lambda: not any(map(is_alive, pids)))
    second = podwire.status()
    assert second["up"]
    assert all(role["responding"] for role in (second["controlplane"], *second["nodes"]))
    assert podwire.node("node-0", "hostname").out == "node-0\n"
    assert podwire.podwire("down").out == f"cluster {podwire.name!r} is down\n"
    assert os.listdir(podwire.home) == []


def is_alive(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


def test_a_foreground_cluster_reports_that_its_directory_was_removed(podwire: Podwire) -> None:
    with subprocess.Popen(
        [*UP, podwire.name],
        env=podwire.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as up:
        assert up.stdout is not None
        assert up.stderr is not None
        for line in up.stdout:
            if line == "Press Ctrl-C to stop the cluster.\n":
                break
        directory = podwire.home / podwire.name
        shutil.rmtree(directory)
        said = (
            f"podwire: {directory} was removed while the cluster was running; the cluster is down\n"
        )
        assert up.stderr.read() == said
        assert up.wait(20) == 1
    # Later commands report it too.
    kept = podwire.home / f".{podwire.name}.logs"
    assert str(kept) in podwire.podwire("status", check=False).err
    assert f"podwire: {(kept / 'supervisor.log').read_text()}" == said
    podwire.podwire("down")
    assert os.listdir(podwire.home) == []


def test_a_cluster_stops_when_its_ttl_expires(podwire: Podwire) -> None:
    out = podwire.podwire("up", "--nodes", "1", "--detach", "--ttl", "5s").out
    assert "It stops automatically in 5s." in out
    assert podwire.status()["ends_at"].endswith("Z")
    hint = f"'podwire start --name {podwire.name}' resumes it"
    wait_for("it has ended", lambda: hint in podwire.podwire("status", check=False).err)
    podwire.podwire("down")
    assert os.listdir(podwire.home) == []


@pytest.mark.parametrize("way", ["--detach", "--ttl=1h"])
def test_a_cluster_stops_when_its_parent_process_exits(podwire: Podwire, way: str) -> None:
    script = 'import subprocess, sys; subprocess.run(sys.argv[1:]); print("up"); input()'
    with subprocess.Popen(
        [sys.executable, "-c", script, *UP, podwire.name, way, "--with-parent"],
        env=podwire.env,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as parent:
        assert parent.stdout is not None
        last = "up\n" if way == "--detach" else "Press Ctrl-C to stop the cluster.\n"
        for line in parent.stdout:
            if line == last:
                break
        assert podwire.status()["ends_with_pid"] == parent.pid
        assert f"stops with: process {parent.pid}\n" in podwire.podwire("status").out
        parent.send_signal(signal.SIGKILL)
        parent.wait()
        wait_for("it has ended", lambda: not processes_of(podwire.name))
    podwire.podwire("down")
    assert os.listdir(podwire.home) == []


def test_nothing_starts_if_the_parent_has_already_exited(podwire: Podwire) -> None:
    # The shell exits immediately; its background job continues when it gets input.
    command = " ".join([*UP, podwire.name, "--detach", "--with-parent"])
    with subprocess.Popen(
        ["sh", "-c", f"exec 3<&0; {{ read _; exec {command}; }} <&3 2>&1 &"],
        env=podwire.env,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as shell:
        shell.wait()
        out, _ = shell.communicate("\n", timeout=60)
    assert out.startswith(
        "podwire: --with-parent: the process that started podwire has already exited"
    )
    assert not podwire.home.exists()
