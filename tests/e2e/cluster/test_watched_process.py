"""A cluster that stops with the process that started it."""

from __future__ import annotations

import errno
import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest

from podwire.cluster.supervisor.lifetime import CHECK_INTERVAL_S, Lifetime
from podwire.emulator.host import watched_process
from podwire.emulator.host.watched_process import WatchedProcess

pytestmark = pytest.mark.e2e
PRINT_PARENT = (
    "from podwire.emulator.host.watched_process import parent_process as parent; "
    "print(parent().pid)"
)


def test_the_lifetime_expires_when_the_watched_process_is_killed() -> None:
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        lifetime = Lifetime(parent=WatchedProcess(process.pid))
        assert lifetime.end_reason() is None
        assert lifetime.next_check_s() == CHECK_INTERVAL_S
        assert lifetime.status() == {"ends_at": None, "ends_with_pid": process.pid}
        process.send_signal(signal.SIGKILL)
        # It has not been reaped yet, so it is a zombie.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert lifetime.end_reason() == f"its parent process {process.pid} has exited"
    # Nor does another process of that number bring it back.
    assert lifetime.end_reason() is not None
    assert WatchedProcess(process.pid).has_ended()


def test_the_parent_is_the_process_that_started_this_one() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PRINT_PARENT], capture_output=True, text=True, check=True
    )
    assert done.stdout == f"{os.getpid()}\n"


def test_a_parent_that_has_already_exited_is_detected() -> None:
    # The shell exits immediately; its background job continues when it gets input.
    orphan = f"exec 3<&0; {{ read _; exec {sys.executable} -c '{PRINT_PARENT}'; }} <&3 2>&1 &"
    with subprocess.Popen(
        ["sh", "-c", orphan], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as shell:
        shell.wait()
        assert shell.stdin is not None
        assert shell.stdout is not None
        shell.stdin.write("\n")
        shell.stdin.close()
        said = shell.stdout.read()
    assert "--with-parent: the process that started podwire has already exited" in said


def test_process_exit_is_detected_without_pidfds(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(pid: int) -> int:
        raise OSError(errno.ENOSYS, "Function not implemented")

    monkeypatch.setattr(os, "pidfd_open", refuse, raising=False)
    assert not WatchedProcess(os.getpid()).has_ended()
    with subprocess.Popen(["true"]) as child:
        child.wait()
    assert WatchedProcess(child.pid).has_ended()


@pytest.mark.parametrize("platform", ["linux", "darwin"])
def test_a_process_is_seen_running_suspended_and_as_a_zombie(platform: str, monkeypatch) -> None:
    monkeypatch.setattr(watched_process, "sys", SimpleNamespace(platform=platform))
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        pid = child.pid
        try:
            assert watched_process.identity(pid).startswith(f"{pid} ")
            assert not watched_process.is_suspended(pid)
            child.send_signal(signal.SIGSTOP)
            os.waitpid(pid, os.WUNTRACED)
            assert watched_process.is_suspended(pid)
            assert not watched_process.has_ended(pid)
        finally:
            child.kill()
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        assert watched_process.has_ended(pid)
    assert watched_process.identity(pid) == ""


@pytest.mark.parametrize("started", [1_798_000_000.123456, 1_798_000_000.5, 1_798_000_000.0])
def test_an_identity_on_macos_survives_a_change_of_the_clock(started: float, monkeypatch) -> None:
    def set_create_time(value: float) -> None:
        monkeypatch.setattr(psutil.Process, "create_time", lambda _: value)

    monkeypatch.setattr(watched_process, "sys", SimpleNamespace(platform="darwin"))
    pid = os.getpid()
    set_create_time(started)
    current, released = watched_process.identity(pid), f"{pid} {started}"

    for shift_s in (0, 1, 3600):
        set_create_time(started + shift_s)
        assert watched_process.identity(pid) == current
        assert watched_process.has_identity(pid, current)
        assert watched_process.has_identity(pid, released)

    set_create_time(started + 60.000001)  # a later process with this pid
    assert not watched_process.has_identity(pid, current)
    assert not watched_process.has_identity(pid, released)


def test_a_process_that_has_exited_has_no_identity() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        stored = watched_process.identity(child.pid)
        assert watched_process.has_identity(child.pid, stored)
    assert not watched_process.has_identity(child.pid, stored)
    assert not watched_process.has_identity(child.pid, "")
