"""The merged logs of several components."""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING

from podwire.cluster.state.log_file import LogFile, former_log
from podwire.cluster.state.log_lines import LogLines

if TYPE_CHECKING:
    from pathlib import Path


def test_lines_come_in_order_of_time_with_what_belongs_to_them(tmp_path: Path) -> None:
    etcd, node = tmp_path / "etcd.log", tmp_path / "node-0.log"
    etcd.write_text("23:59:58.000 I etcd: a\n00:00:02.000 I etcd: d\n00:00:03.000 I etc")
    node.write_text("23:59:59.000 E node-0: b\nTraceback\n00:00:01.000 I node-0: c\n")
    logs = LogLines(tmp_path)
    assert [line.rpartition(" ")[2] for line in logs.read()] == ["a", "b", "Traceback", "c", "d"]
    assert list(logs.read()) == []
    with etcd.open("a") as file:
        file.write("d: e\n")
    (tmp_path / "new.log").write_text("00:00:04.000 I new: f\n")
    assert list(logs.read()) == ["00:00:03.000 I etcd: e", "00:00:04.000 I new: f"]


def test_only_new_lines_and_only_one_component(tmp_path: Path) -> None:
    for name in ("a", "b"):
        (tmp_path / f"{name}.log").write_text("old\n")
    new, one = LogLines(tmp_path, new_only=True), LogLines(tmp_path, component="a")
    assert (list(new.read()), list(one.read())) == ([], ["old"])
    for name in ("a", "b"):
        with (tmp_path / f"{name}.log").open("a") as file:
            file.write(f"{name}\n")
    assert (list(new.read()), list(one.read())) == (["a", "b"], ["a"])
    (tmp_path / "a.log").unlink()
    assert list(one.read()) == []


def test_logs_that_are_read_in_parts_are_merged_by_day_and_time(tmp_path: Path) -> None:
    times = [f"{hour:02}:{minute:02}" for hour in range(24) for minute in range(60)]
    lines = [f"{time}:00.000 I a: {'x' * 900}" for time in (*times[800:], *times, *times[:300])]
    (tmp_path / "a.log").write_text("".join(f"{line}\n" for line in lines))
    last = "04:58:30.000 I b: last"
    (tmp_path / "b.log").write_text(f"{last}\n")
    assert list(LogLines(tmp_path).read()) == [*lines[:-1], last, lines[-1]]


def test_a_cluster_that_was_removed_has_no_lines(tmp_path: Path) -> None:
    assert list(LogLines(tmp_path / "gone", new_only=True).read()) == []


def test_log_rotation_loses_no_lines_for_a_reader(tmp_path: Path) -> None:
    log = LogFile(tmp_path / "a.log", max_bytes=40)
    reader = LogLines(tmp_path)
    read = []
    for number in range(12):
        log.handle(logging.makeLogRecord({"msg": f"line {number:06}"}))
        read += reader.read()
    log.close()
    lines = [f"line {number:06}" for number in range(12)]
    assert read == lines
    assert [path.name for path in sorted(tmp_path.iterdir())] == ["a.log", "a.log.1"]
    assert list(LogLines(tmp_path).read()) == lines[8:]


def test_direct_output_of_a_process_follows_log_rotation(tmp_path: Path) -> None:
    path = tmp_path / "a.log"
    stderr = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    log = LogFile(path, max_bytes=20, outputs=(stderr,))
    for word in ("a", "b", "c"):
        log.handle(logging.makeLogRecord({"msg": word * 30}))
        os.write(stderr, b"beside\n")
    log.close()
    os.close(stderr)
    assert path.read_text() == "beside\n"
    assert former_log(path).read_text() == f"beside\n{'c' * 30}\n"
