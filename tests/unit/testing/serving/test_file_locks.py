"""File locks of pods behave like those of processes."""

from __future__ import annotations

import errno
import fcntl
import os
import sys
import threading
from typing import TYPE_CHECKING

import pytest

from podwire.testing.serving.files.lock_requests import Request

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="compares with Linux")

TRY = fcntl.LOCK_EX | fcntl.LOCK_NB


def test_getlk_reports_the_merged_range(start: Start, tmp_path: Path) -> None:
    one, other = start("one"), start("other")
    with one(open, tmp_path / "f", "w") as mine, other(open, tmp_path / "f", "w") as theirs:
        for first in (2, 6, 4):
            one(fcntl.lockf, mine, TRY, 2, first)
        one(fcntl.lockf, mine, TRY, 0, 9)
        for question, answer in (((3, 1), (2, 6)), ((8, 5), (9, 0))):
            asked = Request(fcntl.F_RDLCK, 0, *question).pack()
            found = Request.unpack(other(fcntl.fcntl, theirs, fcntl.F_GETLK, asked))
            assert found == (fcntl.F_WRLCK, 0, *answer, os.getpid())


def test_the_busy_lock_of_a_pid_file_explains_that_pods_share_files(
    start: Start, tmp_path: Path
) -> None:
    one, other = start("one"), start("other")
    path = tmp_path / "app.pid"
    with one(open, path, "w") as mine, other(open, path, "w") as theirs:
        one(fcntl.lockf, mine, TRY)
        with pytest.raises(BlockingIOError) as raised:
            other(fcntl.lockf, theirs, TRY)
    assert "put the pod's name into the path" in raised.value.__notes__[0]


def test_record_locks_exclude_the_test_in_both_directions(start: Start, tmp_path: Path) -> None:
    pod = start("one")
    with open(tmp_path / "f", "w") as tests, pod(open, tmp_path / "f", "w") as pods:
        fcntl.lockf(tests, TRY)
        with pytest.raises(BlockingIOError):
            pod(fcntl.lockf, pods, TRY)
        fcntl.lockf(tests, fcntl.LOCK_UN)
        pod(fcntl.lockf, pods, TRY)
        (tmp_path / "f").read_text()  # the test's close does not release the pod's lock
        with pytest.raises(BlockingIOError):
            fcntl.lockf(tests, TRY)
        pod.die()
        fcntl.lockf(tests, TRY)


def test_a_descriptor_from_an_import_excludes_other_pods(start: Start, tmp_path: Path) -> None:
    one, other = start("one"), start("other")
    with open(tmp_path / "f", "w") as shared:
        one(fcntl.flock, shared, TRY)
        other(fcntl.flock, shared, fcntl.LOCK_UN)
        with pytest.raises(BlockingIOError):
            other(fcntl.flock, shared, TRY)
        one.die()
        other(fcntl.flock, shared, TRY)


def test_a_duplicate_keeps_a_lock_until_its_pod_dies(start: Start, tmp_path: Path) -> None:
    pod = start("one")
    with pod(open, tmp_path / "f", "w") as file:
        pod(fcntl.flock, file, TRY)
        duplicate = pod(os.dup, file.fileno())
    with open(tmp_path / "f") as tests:
        with pytest.raises(BlockingIOError):
            fcntl.flock(tests, TRY)
        pod.die()
        fcntl.flock(tests, TRY)
    os.close(duplicate)


def test_one_of_two_pods_that_wait_for_each_other_gets_edeadlk(
    start: Start, tmp_path: Path
) -> None:
    errors: list[int | None] = []
    both_locked = threading.Barrier(2)

    def program(first: int, second: int) -> None:
        with open(tmp_path / "f", "w") as file:
            fcntl.lockf(file, fcntl.LOCK_EX, 1, first)
            both_locked.wait()
            try:
                fcntl.lockf(file, fcntl.LOCK_EX, 1, second)
            except OSError as error:
                errors.append(error.errno)

    thread = threading.Thread(target=start("one"), args=(program, 0, 1))
    thread.start()
    start("other")(program, 1, 0)
    thread.join()
    assert errors == [errno.EDEADLK]
