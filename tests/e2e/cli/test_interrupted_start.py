"""Ctrl-C at chosen moments of ``podwire up``, sent to its process group as a terminal does."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, processes_of

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# Presses Ctrl-C at an audit event whose first argument has the given ending, in whichever forked
# process that happens.  The command gets it again at each later event, such as a file's removal.
PROGRAM = """
import os, signal, sys
from podwire.command import run_and_exit

wanted_event, _, ending = sys.argv.pop(1).partition(" ")
command = os.getpid()
is_pressed = False

def press(event, arguments):
    global is_pressed
    if event == "os.killpg" or (is_pressed and os.getpid() != command):
        return
    if is_pressed or (event == wanted_event and (not ending or str(arguments[0]).endswith(ending))):
        is_pressed = True
        os.killpg(command, signal.SIGINT)

sys.addaudithook(press)
run_and_exit()
"""
IN_THE_SUPERVISOR = "import supervisor.daemon"
IN_THE_CREDENTIALS_HELPER = "import state.authority"


def interrupt(podwire: Podwire, moment: str, *options: str) -> None:
    up = ["up", "--name", podwire.name, "--nodes", "1", "--ttl", "1s", *options]
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, moment, *up],
        env=podwire.env,
        capture_output=True,
        text=True,
        process_group=0,
        timeout=60,
        check=False,
    )
    assert (done.returncode, done.stderr) == (130, "")
    assert processes_of(podwire.name) == []


@pytest.mark.parametrize(
    "moment",
    [
        "import cli.main",
        "import lifecycle.launcher",
        "os.mkdir logs",
        "os.fork",
    ],
)
def test_a_new_cluster_leaves_nothing_before_etcd_runs(tmp_path: Path, moment: str) -> None:
    interrupt(Podwire(tmp_path, f"int{os.getpid()}"), moment)
    assert list(tmp_path.iterdir()) == []


def test_a_new_cluster_is_kept_once_it_may_have_objects(tmp_path: Path) -> None:
    podwire = Podwire(tmp_path, f"int{os.getpid()}")
    podwire.dns = True
    try:
        interrupt(podwire, "open node-0.log")
        assert "resumes with all its objects" in podwire.podwire("up", "--detach").out
        assert len(podwire.status()["nodes"]) == 1
    finally:
        podwire.podwire("down")


@pytest.mark.parametrize(
    ("moment", "options"), [("os.fork", ("--detach",)), (IN_THE_CREDENTIALS_HELPER, ())]
)
def test_a_start_that_is_interrupted_while_etcd_starts_blocks_no_later_one(
    tmp_path: Path, moment: str, options: tuple[str, ...]
) -> None:
    podwire = Podwire(tmp_path, f"int{os.getpid()}")
    try:
        interrupt(podwire, moment, *options)
        podwire.podwire("up", "--nodes", "1", "--detach")
    finally:
        podwire.podwire("down")


def test_a_resumed_cluster_keeps_its_data(tmp_path: Path) -> None:
    podwire = Podwire(tmp_path, f"res{os.getpid()}")
    try:
        podwire.podwire("up", "--nodes", "1", "--detach")
        podwire.podwire("stop")
        stored = {path for path in (tmp_path / podwire.name).rglob("*") if path.is_file()}
        interrupt(podwire, IN_THE_SUPERVISOR)
        assert stored
        assert [path for path in stored if not path.exists()] == []
    finally:
        podwire.podwire("down")


def test_the_entry_point_imports_nothing_slow_before_it_handles_ctrl_c() -> None:
    program = (
        "import os, sys; a = {*sys.modules}; import podwire.command; print(*{*sys.modules} - a)"
    )
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {*imported} <= {"__future__", "podwire", "podwire.exports", "podwire.command"}
