"""A file that Python has not opened belongs to the pods that were executing when it appeared."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import fcntl
import io
import mmap
import os
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from podwire.testing.instances import activity
from podwire.testing.serving.files import native
from podwire.testing.serving.files.new_descriptors import MIN_FREE, NewDescriptors
from podwire.testing.serving.network.guard import install_guard

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tracks these files")

LIBC = ctypes.CDLL(None)


@pytest.fixture(autouse=True)
def tracking(start: Start) -> Iterator[None]:
    install_guard()
    with contextlib.closing(asyncio.new_event_loop()) as loop, native.tracking_files(loop):
        yield
        activity.switch_to(None)


def lock_in_c(path: Path) -> int:
    number: int = LIBC.open(bytes(path), os.O_RDWR | os.O_CREAT, 0o600)
    assert LIBC.flock(number, fcntl.LOCK_EX | fcntl.LOCK_NB) == 0
    return number


def is_locked(path: Path) -> bool:
    with path.open() as file:
        return bool(LIBC.flock(file.fileno(), fcntl.LOCK_EX | fcntl.LOCK_NB))


def test_each_new_descriptor_is_found_once() -> None:
    finder = NewDescriptors()
    for _ in range(2):
        assert finder.check() == set()
        numbers = {os.open(os.devnull, os.O_RDONLY) for _ in range(4 * MIN_FREE)}
        assert finder.check() == numbers
        assert finder.check() == set()
        for number in numbers:
            os.close(number)


@pytest.mark.parametrize("close", [LIBC.close, os.close], ids=["c", "python"])
def test_a_reused_number_belongs_to_its_new_owner(
    start: Start, tmp_path: Path, close: Callable[[int], object]
) -> None:
    one, other = start("one"), start("other")
    activity.switch_to(one.instance)
    number = lock_in_c(tmp_path / "old")
    activity.switch_to(other.instance)
    close(number)
    number = lock_in_c(tmp_path / "new")
    one.die()
    assert is_locked(tmp_path / "new")
    other.die()
    assert not is_locked(tmp_path / "new")
    os.close(number)


def test_a_file_of_concurrent_pods_stays_locked_while_one_lives(
    start: Start, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    one, other = start("one"), start("other")
    with ThreadPoolExecutor(1) as thread:
        thread.submit(activity.switch_to, other.instance).result()
        activity.switch_to(one.instance)
        number = lock_in_c(tmp_path / "f")
        thread.submit(activity.switch_to, None).result()
    one.die()
    assert is_locked(tmp_path / "f")
    assert "not released, because it may belong to other" in caplog.text
    other.die()
    assert not is_locked(tmp_path / "f")
    os.close(number)


def test_the_files_of_the_standard_library_are_not_native(
    start: Start, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    pod = start("one")
    (tmp_path / "mapped").write_text("data")
    with (tmp_path / "mapped").open("r+") as of_test:
        fcntl.flock(of_test, fcntl.LOCK_EX)
        activity.switch_to(pod.instance)
        with (
            pod(mmap.mmap, of_test.fileno(), 0),
            pod(open, tmp_path / "text", "w"),
            pod(io.FileIO, tmp_path / "raw", "w"),
            contextlib.closing(pod(sqlite3.Connection, tmp_path / "empty")),
        ):
            pod.die()
            assert is_locked(tmp_path / "mapped")
    assert not caplog.text
