"""A crash undoes a pod's unfinished writes to what the test has opened, and nobody else's."""

from __future__ import annotations

import contextlib
import csv
import logging
import logging.handlers
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from podwire.testing.instances.holdings import LOOP_HOLDINGS
from podwire.testing.serving import log_handlers

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

INSERT = "INSERT INTO t VALUES (1)"


@pytest.mark.parametrize(
    ("steps", "rows", "is_reported"),
    [
        ("dead", 0, False),
        ("dead commit dead dead", 1, False),
        ("dead commit test", 2, False),
        ("dead commit living", 2, False),
        ("test dead", 2, True),
        ("dead living", 2, True),
    ],
)
def test_a_transaction_is_rolled_back_if_only_the_dead_pod_has_written(
    start: Start, caplog: pytest.LogCaptureFixture, steps: str, rows: int, is_reported: bool
) -> None:
    pods = {"dead": start("dead"), "living": start("living")}
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE t(x)")
        for step in steps.split():
            if step == "commit":
                database.commit()
            elif step == "test":
                database.execute(INSERT)
            else:
                pods[step](database.cursor().execute, INSERT)
        pods["dead"].die()
        assert database.execute("SELECT count(*) FROM t").fetchone() == (rows,)
    assert ("is not rolled back" in caplog.text) == is_reported


@pytest.mark.parametrize("mode", ["a", "w+"])
@pytest.mark.parametrize(
    ("writers", "crashes", "expected"),
    [("tdd", True, "t"), ("ld", True, "l"), ("dl", True, "dl"), ("td", False, "td")],
)
def test_a_buffer_loses_only_the_dead_pods_data(
    start: Start, tmp_path: Path, mode: str, writers: str, crashes: bool, expected: str
) -> None:
    pods = {"d": start("dead"), "l": start("living")}
    with (tmp_path / "log").open(mode) as file:
        for writer in writers:
            if writer == "t":
                file.write(writer)
            else:
                pods[writer](print, writer, end="", file=file)
        pods["d"].die(crashes=crashes)
        file.write(".")
    assert (tmp_path / "log").read_text() == f"{expected}."


def test_methods_that_were_bound_before_the_block_do_not_escape(
    request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    with (
        (tmp_path / "rows").open("w") as text,
        (tmp_path / "bytes").open("wb") as binary,
        contextlib.closing(sqlite3.connect(tmp_path / "db")) as database,
    ):
        writer, write, execute = csv.writer(text), binary.write, database.cursor().execute
        execute("CREATE TABLE t(x)")
        pod = request.getfixturevalue("start")("dead")
        writer.writerow(["before"])
        pod(writer.writerow, ["lost"])
        pod(write, b"lost")
        pod(execute, INSERT)
        pod.die()
        writer.writerow(["after"])
        assert execute("SELECT * FROM t").fetchall() == []
    assert (tmp_path / "rows").read_text() == "before\nafter\n"
    assert (tmp_path / "bytes").read_bytes() == b""


@pytest.mark.parametrize("reader", ["dead", "dead blob", "living", "test"])
def test_only_the_unfinished_read_of_a_crashed_pod_loses_its_lock(
    start: Start, tmp_path: Path, reader: str
) -> None:
    dead, living = start("dead"), start("living")
    with (
        contextlib.closing(sqlite3.connect(tmp_path / "db")) as database,
        contextlib.closing(sqlite3.connect(tmp_path / "db", timeout=0)) as other,
    ):
        database.executescript("CREATE TABLE t(x); INSERT INTO t VALUES ('a'), ('b')")
        cursor = dead(database.execute, "SELECT * FROM t")
        if reader == "dead blob":
            cursor = dead(database.blobopen, "t", "x", 1, readonly=True)
        elif reader == "living":
            living(cursor.execute, "SELECT * FROM t")
        elif reader == "test":
            cursor.execute("SELECT * FROM t")
        dead.die()
        if not reader.startswith("dead"):
            assert cursor.fetchall() == [("a",), ("b",)]
        other.execute("BEGIN EXCLUSIVE")


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_read_that_is_restricted_to_another_thread_is_reported(
    start: Start, caplog: pytest.LogCaptureFixture, is_finished: bool
) -> None:
    pod = start("dead")
    with ThreadPoolExecutor(1) as thread:
        database = thread.submit(sqlite3.connect, ":memory:").result()
        cursor = thread.submit(pod, database.execute, "VALUES (1), (2)").result()
        thread.submit(cursor.fetchall if is_finished else cursor.fetchone).result()
        pod.die()
        thread.submit(database.close).result()
    assert ("unfinished SQLite query keeps its lock" in caplog.text) != is_finished


def test_logging_does_not_complete_the_output_of_a_crashed_pod(start: Start) -> None:
    pod = start("one")
    with log_handlers.PATCHES.installed():
        shared, own = logging.handlers.MemoryHandler(10), pod(logging.NullHandler)
        shared.emit(logging.makeLogRecord({"msg": "test", "levelno": logging.INFO}))
        pod(shared.emit, logging.makeLogRecord({"msg": "pod", "levelno": logging.INFO}))
    LOOP_HOLDINGS.release(pod.instance)
    closed_at_exit = [reference() for reference in vars(logging)["_handlerList"]]
    assert (shared in closed_at_exit, own in closed_at_exit) == (True, False)
    assert [record.msg for record in shared.buffer] == ["test"]
