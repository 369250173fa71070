"""Which files are the state of a search's runs, and how they are restored."""

from __future__ import annotations

import os
import tempfile
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.search.file_events import Use, accesses_of
from podwire.testing.search.shared_files import (
    RunFiles,
    SharedFiles,
    files_open_for_writing,
)

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def shared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SharedFiles:
    for name in ("search", "work"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "search"))
    monkeypatch.chdir(tmp_path / "work")
    return SharedFiles(tmp_path / "search")


def write(run: RunFiles, name: str, text: str) -> None:
    run.note(os.path.abspath(name), Use.CHANGES)
    with open(name, "w") as file:
        file.write(text)


@pytest.mark.parametrize(
    ("event", "arguments", "expected"),
    [
        ("open", ("/a", "r", os.O_RDONLY), [("/a", Use.READS)]),
        ("open", (b"/a", "a", os.O_WRONLY | os.O_CREAT | os.O_APPEND), [("/a", Use.CHANGES)]),
        ("open", ("/a", "x", os.O_WRONLY | os.O_CREAT | os.O_EXCL), [("/a", Use.UPDATES)]),
        ("open", ("/a", None, os.O_RDONLY | os.O_CREAT), [("/a", Use.UPDATES)]),
        ("open", ("/a", "r+", os.O_RDWR), [("/a", Use.UPDATES)]),
        ("open", (3, "w", os.O_WRONLY), []),
        ("os.link", ("/a", "/b", -1, -1), [("/b", Use.UPDATES)]),
        ("os.mkdir", ("/", 0o777, -1), [("/", Use.READS)]),
        ("os.scandir", ("/a",), [("/a", Use.LISTS)]),
        ("os.rename", ("/a", "/b", -1, -1), [("/a", Use.UPDATES), ("/b", Use.UPDATES)]),
        ("sqlite3.connect", (":memory:",), []),
        ("sqlite3.connect", ("file:a?mode=memory",), []),
    ],
)
def test_the_accesses_of_an_event(event: str, arguments: Any, expected: object) -> None:
    assert accesses_of(event, arguments) == expected


def test_a_file_that_runs_only_write_stays(shared: SharedFiles) -> None:
    run = RunFiles(shared)
    write(run, "log", "output")
    run.end()
    shared.restore()
    assert (shared.has_state(), os.listdir()) == (False, ["log"])


@pytest.mark.parametrize(("name", "use"), [("file", Use.READS), (".", Use.LISTS)])
def test_a_file_that_a_later_run_reads_becomes_state(
    shared: SharedFiles, name: str, use: Use
) -> None:
    first, second = RunFiles(shared), RunFiles(shared)
    write(first, "file", "left")
    first.end()
    shared.restore()
    assert not shared.has_read_output()
    second.note(os.path.abspath(name), use)
    second.end()
    assert shared.has_read_output()
    shared.restore()
    assert (shared.has_state(), shared.has_read_output(), os.listdir()) == (True, False, [])


def test_only_what_a_run_has_changed_is_restored(shared: SharedFiles, tmp_path: Path) -> None:
    old, foreign = tmp_path / "work/old", tmp_path / "work/new/foreign"
    old.write_text("the user's")
    os.symlink("old", "link")
    inode, run = old.stat().st_ino, RunFiles(shared)
    write(run, "link", "a longer text than before")
    write(RunFiles(shared), "old", "of a concurrent run")
    run.note(str(old), Use.READS)
    run.note(str(foreign.parent), Use.UPDATES)
    os.mkdir("new")
    write(run, "new/own", "")
    foreign.write_text("of another process")
    run.end()
    shared.restore()
    assert (old.read_text(), old.stat().st_ino) == ("the user's", inode)
    assert (os.readlink("link"), os.listdir("new")) == ("old", ["foreign"])


def test_links_come_back_and_unchanged_files_are_not_touched(
    shared: SharedFiles, tmp_path: Path
) -> None:
    unchanged, run = tmp_path / "work/unchanged", RunFiles(shared)
    unchanged.write_text("first")
    os.symlink("before", "link")
    for name in ("link", "unchanged", "../search/private"):
        run.note(os.path.abspath(name), Use.UPDATES)
    os.unlink("link")
    os.symlink("after", "link")
    os.utime(unchanged, (1, 1))
    write(run, "../search/private", "")
    run.end()
    shared.restore()
    assert (os.readlink("link"), unchanged.stat().st_mtime) == ("before", 1)
    assert (tmp_path / "search/private").exists()
    unchanged.write_text("edited between two runs")
    shared.restore()
    assert unchanged.read_text() == "edited between two runs"


def test_an_inherited_descriptor_is_state_if_it_can_be_read(tmp_path: Path) -> None:
    (tmp_path / "search").mkdir()
    with (
        open(tmp_path / "log", "wb", buffering=0) as log,
        open(tmp_path / "data", "w+b", buffering=0) as data,
        open(tmp_path / "terminal", "w+b") as terminal,
    ):
        found = files_open_for_writing([os.fstat(terminal.fileno())])
        found = [file for file in found if file.path.startswith(str(tmp_path))]
        assert [file.number for file in found] == [log.fileno(), data.fileno()]
        shared = SharedFiles(tmp_path / "search", open_files=found)
        run = RunFiles(shared)
        run._private = []  # tmp_path is in the temporary directory
        run.begin()
        log.write(b"output")
        assert not run.has_written_open_state()
        data.write(b"state")
        assert run.has_written_open_state()
        run.end()
        shared.restore()
        assert (data.tell(), data.read(), log.tell()) == (0, b"", 6)


def test_output_is_restored_once_it_is_suspected(shared: SharedFiles) -> None:
    write(RunFiles(shared), "log", "output")
    assert shared.output_paths() == [os.path.realpath("log")]
    shared.treat_output_as_state()
    write(RunFiles(shared), "later", "output")
    shared.restore()
    assert (os.listdir(), shared.output_paths()) == ([], [])


def test_an_inherited_file_without_a_name_is_restored(tmp_path: Path) -> None:
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(b"fixture")
        found = [each for each in files_open_for_writing([]) if each.number == file.fileno()]
        shared = SharedFiles(tmp_path, open_files=found)
        run = RunFiles(shared)
        run.begin()
        file.write(b" and run")
        run.end()
        assert shared.has_state()
        shared.restore()
        assert (file.tell(), os.pread(file.fileno(), 100, 0)) == (7, b"fixture")
