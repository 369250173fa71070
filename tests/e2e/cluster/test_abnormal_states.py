"""In any cluster state, subcommands respond promptly, in one line and without a traceback."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import module_of
from tests.support.harness import Done, Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

# What people are promised is 5 s; the rest is for a busy machine.
ANSWER_S = 10.0
NOBODY = 65534
UP = ("--nodes", "1", "--detach", "--with-parent")
ASKING = ("status", "env", "stop", "down", "start", "logs", "kubeconfig")


def answer(podwire: Podwire, verb: str, *argv: str) -> Done:
    """Run a subcommand, and check that it responds in time."""
    begun = time.monotonic()
    done = podwire.podwire(verb, *argv, check=False)
    assert time.monotonic() - begun < ANSWER_S, done
    assert "Traceback" not in done.err
    return done


def refusal(podwire: Podwire, verb: str, *argv: str) -> str:
    """Return the one-line error of a failing subcommand."""
    done = answer(podwire, verb, *argv)
    assert done.code in (1, 2), done
    assert done.out == ""
    assert done.err.count("\n") == 1
    return done.err


@pytest.fixture(scope="module")
def podwire(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Podwire]:
    """A cluster whose home is a link, and so is its directory."""
    room = tmp_path_factory.mktemp("odd")
    home, disk = room / "home", room / "another disk"
    (disk / "home").mkdir(parents=True)
    home.symlink_to(disk / "home")
    made = Podwire(home, f"odd{os.getpid()}")
    (disk / "cluster").mkdir()
    (home / made.name).symlink_to(disk / "cluster")
    made.podwire("up", *UP)
    yield made
    made.podwire("down")
    assert [name for name in os.listdir(home) if made.name in name] == []


def supervisor(podwire: Podwire) -> int:
    pid: int = podwire.status()["supervisor"]["pid"]
    return pid


def test_a_node_starts_again_without_a_folder_for_logs(podwire: Podwire) -> None:
    shutil.rmtree(podwire.home / podwire.name / "logs")
    assert "logs was removed" in refusal(podwire, "logs")
    os.kill(podwire.status()["nodes"][0]["pid"], signal.SIGKILL)
    wait_for("the node is back", lambda: podwire.status()["nodes"][0]["restarts"] == 1)
    wait_for("it is ready", lambda: podwire.status()["nodes"][0]["ready"])
    assert "ready" in podwire.podwire("logs", "node-0").out


@pytest.mark.thorough("supervisor")
@pytest.mark.parametrize("suspended", ["supervisor", "all"])
def test_a_suspended_cluster_is_reported_and_can_be_stopped(
    podwire: Podwire, suspended: str
) -> None:
    status = podwire.status()
    pid = status["supervisor"]["pid"]
    if suspended == "all":
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        for other in (*map(int, children), *(node["pid"] for node in status["nodes"])):
            os.kill(other, signal.SIGSTOP)
    os.kill(pid, signal.SIGSTOP)
    for verb in ("status", "env"):
        said = f"process {pid}, is suspended: resume it with 'kill -CONT {pid}'\n"
        assert refusal(podwire, verb).endswith(said)
    assert "is stopped" in answer(podwire, "stop").out
    podwire.podwire("start", "--with-parent")


def test_a_cluster_whose_directory_was_removed_is_taken_down(podwire: Podwire) -> None:
    pid = supervisor(podwire)
    os.kill(pid, signal.SIGSTOP)  # so that it does not end before the question
    directory = podwire.home / podwire.name
    shutil.rmtree(directory.resolve())
    directory.unlink(missing_ok=True)
    assert "was removed while cluster" in refusal(podwire, "status")
    assert answer(podwire, "down").out == f"cluster {podwire.name!r} is down\n"
    wait_for("it has ended", lambda: not Path(f"/proc/{pid}").exists())
    podwire.podwire("up", *UP)


def test_down_works_during_startup_and_shutdown(podwire: Podwire) -> None:
    answer(podwire, "down")
    command = [sys.executable, "-m", "podwire", "up", "--name", podwire.name, *UP]
    for role in ("supervisor", "etcd", "node-0"):
        with subprocess.Popen(command, env=podwire.env, stderr=subprocess.PIPE, text=True) as up:
            log = podwire.home / podwire.name / "logs" / f"{role}.log"
            wait_for(f"{role} starts", log.exists, every_s=0.001)
            assert answer(podwire, "down").out == f"cluster {podwire.name!r} is down\n"
            assert up.stderr is not None
            assert "Traceback" not in up.stderr.read()
    podwire.podwire("up", *UP)
    os.kill(supervisor(podwire), signal.SIGTERM)
    assert (done := answer(podwire, "down")).code == 0, done
    assert answer(podwire, "down").out == f"cluster {podwire.name!r} is not running\n"


@pytest.mark.parametrize("after_s", [0.02, 0.1, 0.2])
def test_ctrl_c_interrupts_a_command_without_output(tmp_path: Path, after_s: float) -> None:
    """The first hundredths belong to Python itself, before it runs a line of Podwire."""
    podwire = Podwire(tmp_path, f"early{os.getpid()}")
    command = [sys.executable, "-c", PROGRAM, "up", "--name", podwire.name, *UP]
    with subprocess.Popen(
        command, env=podwire.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as up:
        assert up.stdout is not None
        assert up.stderr is not None
        assert up.stdout.readline() == "begun\n"
        time.sleep(after_s)
        up.send_signal(signal.SIGINT)
        assert up.stderr.read() == ""
        assert up.wait(ANSWER_S) in (130, -signal.SIGINT)
    assert "not running" in answer(podwire, "down").out


# As an installation's script does it.
PROGRAM = """
import sys
from podwire.command import main
print("begun", flush=True)
sys.exit(main())
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become somebody else")
@pytest.mark.parametrize("verb", ["up", *ASKING])
def test_a_home_owned_by_another_user_gives_a_one_line_error(tmp_path: Path, verb: str) -> None:
    podwire = Podwire(tmp_path, "theirs")
    (tmp_path / "theirs" / "pki").mkdir(parents=True)
    tmp_path.chmod(0o700)
    script = (
        f"import glob, locale, os, sys, {module_of(verb)};"
        "from podwire.cli.main import main;"
        f"os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY}); sys.exit(main())"
    )
    done = podwire.run([sys.executable, "-c", script, verb, "--name", "theirs"], check=False)
    assert (done.code, done.out) == (2, ""), done
    assert "ermission denied" in done.err
    assert done.err.count("\n") == 1


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")
def test_a_home_that_is_read_only(tmp_path: Path) -> None:
    podwire = Podwire(tmp_path / "home", "fixed")
    (podwire.home / "fixed" / "pki").mkdir(parents=True)
    home = str(podwire.home)
    done = subprocess.run(["mount", "--bind", home, home], capture_output=True, check=False)
    if done.returncode:
        pytest.skip("this container cannot mount")
    try:
        subprocess.run(["mount", "-o", "remount,bind,ro", home], check=True)
        for verb in ("up", "down", "status", "start"):
            refusal(podwire, verb)
        assert "Read-only file system" in refusal(podwire, "up")
        assert "Read-only file system" in refusal(podwire, "down")
    finally:
        subprocess.run(["umount", home], check=True)


# The folder of Python's library may be closed to others, so all is imported before.
LIMITED = f"""
import ctypes, encodings.idna, glob, importlib, locale, os, resource, shlex, signal, sys, zoneinfo
for module in (
    "cli.lifecycle.up", "cluster.launch", "cluster.components.nodes", "cluster.state.authority",
    "cluster.components.controlplane", "emulator.host.linux.calls",
):
    importlib.import_module("podwire." + module)
import podwire.etcd.server.daemon
from podwire.cli.main import main
limit = int(sys.argv.pop(1))
os.chown(os.environ["PODWIRE_HOME"], {NOBODY}, {NOBODY})
os.setgroups([])
os.setgid({NOBODY})
resource.setrlimit(resource.RLIMIT_NPROC, (limit, limit))
os.setuid({NOBODY})
signal.alarm({2 * ANSWER_S:.0f})  # the time limit excludes the imports
sys.exit(main())
"""


@pytest.mark.thorough("1", "2", "3")
@pytest.mark.skipif(os.geteuid() != 0, reason="root has no limit, and only root can be others")
@pytest.mark.parametrize("processes", [1, 2, 3, 5])
def test_a_process_limit_that_is_too_low_is_reported_immediately(processes: int) -> None:
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        podwire = Podwire(Path(home), f"few{os.getpid()}")
        argv = [sys.executable, "-c", LIMITED, str(processes), "up", "--name", podwire.name]
        done = podwire.run([*argv, "--nodes", "2", "--detach"], check=False)
        assert done.code in (1, 2), done
        assert "cannot fork: Resource temporarily unavailable" in done.err
        warning, _ = done.err.splitlines()
        assert f"2 nodes need about 6 processes ({processes} are allowed)" in warning
        assert not (podwire.home / podwire.name).exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small file system")
@pytest.mark.parametrize("size", ["16k", "400k"])
def test_a_full_disk_at_startup_is_reported_immediately(tmp_path: Path, size: str) -> None:
    mount = ["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(tmp_path)]
    if subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("this container cannot mount")
    podwire = Podwire(tmp_path, f"full{os.getpid()}")
    podwire.env["HOME"] = "/nonexistent"
    try:
        assert "No space left on device" in refusal(podwire, "up", *UP)
        assert not (podwire.home / podwire.name).exists()
    finally:
        umount = ["umount", str(tmp_path)]
        wait_for("umount", lambda: not subprocess.run(umount, capture_output=True).returncode)


# Its output fills the pipe before it is interrupted.
INTERRUPTED = """
import os, sys
from podwire import command

def main():
    os.set_blocking(1, False)
    while True:
        try:
            os.write(1, bytes(4096))
        except BlockingIOError:
            break
    os.set_blocking(1, True)
    sys.stdout.write("more")
    return 130

command.main = main
command.run_and_exit()
"""


def test_ctrl_c_does_not_wait_for_a_reader_that_has_stopped() -> None:
    buffered = {**os.environ, "PYTHONUNBUFFERED": ""}
    command = [sys.executable, "-c", INTERRUPTED]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=buffered) as program:
        assert program.wait(ANSWER_S) == 130
