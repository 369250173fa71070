"""Pods get the same results from generated lock calls as real processes."""

from __future__ import annotations

import contextlib
import os
import pickle
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from podwire.testing.serving.files import locks
from tests.support.bare_pods import start

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

__all__ = ["start"]
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="compares with Linux")

# Runs in real processes and in pods.  Each has two descriptors of the file.
PROGRAM = """
import fcntl, os, struct
numbers = {}
def step(path, action, slot, kind, whence, start, length):
    if action == "exit":
        while numbers:
            os.close(numbers.popitem()[1])
        return None
    if slot not in numbers:
        numbers[slot] = os.open(path, (os.O_RDWR, os.O_RDONLY)[slot])
        os.lseek(numbers[slot], 3, 0)
    number = numbers[slot]
    operation = (fcntl.LOCK_SH | fcntl.LOCK_NB, fcntl.LOCK_EX | fcntl.LOCK_NB, fcntl.LOCK_UN)[kind]
    request = struct.pack("hhqqi4x", kind, whence, start, length, 0)
    try:
        if action == "close":
            os.close(numbers.pop(slot))
        elif action == "read":
            open(path).close()
        elif action == "flock":
            fcntl.flock(number, operation)
        elif action == "lockf":
            fcntl.lockf(number, operation, length, start, whence)
        elif action == "F_GETLK":  # of several conflicting locks, Linux may report any
            return struct.unpack("hhqqi4x", fcntl.fcntl(number, fcntl.F_GETLK, request))[0] == 2
        else:
            fcntl.fcntl(number, getattr(fcntl, action), request)
    except OSError as error:
        return error.errno
"""
SERVE = """
import pickle, sys
while arguments := pickle.load(sys.stdin.buffer):
    pickle.dump(step(*arguments), sys.stdout.buffer)
    sys.stdout.flush()
"""
ACTIONS = ("lockf", "lockf", "F_SETLK", "F_GETLK", "F_OFD_SETLK", "flock", "close", "read", "exit")
STEPS = st.tuples(
    st.integers(0, 2),
    st.sampled_from(ACTIONS),
    st.sampled_from((0, 0, 1)),
    st.integers(0, 2),
    st.sampled_from((0, 0, 1, 2)),
    st.integers(-1, 6),
    st.integers(-2, 4),
)


@pytest.fixture(scope="module")
def processes() -> Iterator[list[Any]]:
    command, pipe = [sys.executable, "-IS", "-c", PROGRAM + SERVE], subprocess.PIPE
    with contextlib.ExitStack() as stack:
        started = [subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0) for _ in range(3)]
        for process in started:
            stack.enter_context(process)
            stack.callback(pickle.dump, None, process.stdin)
        yield started


def in_process(process: Any, *arguments: object) -> object:
    pickle.dump(arguments, process.stdin)
    return pickle.load(process.stdout)


@pytest.mark.parametrize("has_ofd_locks", [True, pytest.param(False, marks=pytest.mark.thorough)])
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(steps=st.lists(STEPS, min_size=8, max_size=30))
@example(  # unlocking the middle of a range leaves both ends
    steps=[
        (0, "lockf", 0, 1, 0, 1, 4),
        (0, "lockf", 0, 2, 0, 2, 2),
        *((1, "lockf", 0, 1, 0, start, 1) for start in range(6)),
    ]
)
def test_pods_get_the_same_results_as_processes(
    start: Start,
    processes: list[Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    has_ofd_locks: bool,
    steps: list[Any],
) -> None:
    if not has_ofd_locks:  # as on macOS
        monkeypatch.setattr(locks, "_has_ofd_locks", lambda: False)
        steps = [step for step in steps if step[1] != "F_OFD_SETLK"]
    real, served = str(tmp_path / "real"), str(tmp_path / "served")
    for path in (real, served):
        with open(path, "w") as file:
            file.write("12345")
    pods = [start(f"pod-{number}") for number in range(3)]
    programs: list[dict[str, Any]] = [{}, {}, {}]
    for program in programs:
        exec(PROGRAM, program)
    expected, actual, left_open = [], [], []
    for who, action, *arguments in (*steps, *((who, "exit", *[0] * 5) for who in range(3))):
        expected.append(in_process(processes[who], real, action, *arguments))
        if action == "exit":
            pods[who].die()
            pods[who] = start(f"pod-{who}")
            left_open += programs[who]["numbers"].values()
            programs[who]["numbers"].clear()
            actual.append(None)
        else:
            actual.append(pods[who](programs[who]["step"], served, action, *arguments))
    for number in left_open:
        os.close(number)
    assert actual == expected
    assert not locks._FILES
