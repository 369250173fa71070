"""What remains of a dead instance's files."""

from __future__ import annotations

import gc
import gzip
import io
import logging
import os
import tempfile
import zipfile
from types import ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.serving.files import descriptors, references

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")


def write_without_flushing(directory: Path) -> list[Any]:
    files: list[Any] = [
        open(directory / "text", "w"),  # noqa: SIM115
        os.fdopen(os.open(directory / "fdopen", os.O_CREAT | os.O_WRONLY), "w"),
        open(os.open(directory / "borrowed", os.O_CREAT | os.O_WRONLY), "w", closefd=False),  # noqa: SIM115
        io.TextIOWrapper(open(directory / "wrapped", "wb", buffering=0)),  # noqa: SIM115
        gzip.open(directory / "gzip", "wt"),  # noqa: SIM115
        tempfile.NamedTemporaryFile("w", dir=directory),  # noqa: SIM115
    ]
    for file in files:
        file.write("lost")
    return [*files, zipfile.ZipFile(directory / "zip", "w")]


def test_no_finalizer_writes_what_a_crash_has_lost(start: Start, tmp_path: Path) -> None:
    pod = start("one")
    files = pod(write_without_flushing, tmp_path)
    pod.die()
    del files
    gc.collect(1)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b""] * 7


def test_the_next_instance_can_use_a_file_and_loses_its_buffer_too(
    start: Start, tmp_path: Path
) -> None:
    first = start("one")
    handler = first(logging.FileHandler, tmp_path / "log")
    first(handler.stream.write, "lost,")
    first.die()
    second = start("one")
    second(handler.emit, logging.makeLogRecord({"msg": "logged"}))
    second(handler.stream.write, "lost too,")
    second.die()
    third = start("one")
    third(handler.stream.write, "flushed at the exit")
    third.die(crashes=False)
    assert (tmp_path / "log").read_text() == "logged\nflushed at the exit"
    handler.close()


def test_the_peers_of_a_pipe_notice_the_death(start: Start) -> None:
    pod = start("one")
    (reading, writing), (unread, written) = pod(os.pipe), pod(os.pipe)
    pod(os.write, writing, b"last words")
    with open(os.dup(reading), "rb") as reader, open(os.dup(written), "wb", buffering=0) as writer:
        os.set_blocking(reading, False)
        pod.die()
        assert (reader.read(), os.read(reader.fileno(), 1)) == (b"last words", b"")
        with pytest.raises(BrokenPipeError):
            writer.write(b"x")
    for number in (reading, writing, unread, written):
        os.close(number)


def test_a_reused_number_is_left_alone(start: Start) -> None:
    pod = start("one")
    ends = pod(os.pipe)
    os.closerange(ends[0], ends[0] + 1)  # no hook sees this
    pod(os.close, ends[1])
    reading, writing = os.pipe()
    assert (reading, writing) == ends
    pod.die()
    os.write(writing, b"x")
    assert os.read(reading, 1) == b"x"
    os.close(reading)
    os.close(writing)


def test_old_descriptors_are_closed_unless_a_module_refers_to_them(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(descriptors, "_OPEN", {})
    monkeypatch.setattr(descriptors, "MAX_DETACHED", 2)
    # A constant in a real module could equal the descriptor, and so keep it open.  Besides, a walk
    # through the modules of the whole suite takes seconds.
    module = ModuleType("app")
    monkeypatch.setattr(references, "sys", SimpleNamespace(modules={"app": module}))
    pod = start("one")
    module.kept = pod(open, tmp_path / "kept", "w")
    unused, newest = pod(open, tmp_path / "unused", "w"), pod(open, tmp_path / "newest", "w")
    pod.die()
    with module.kept as kept, newest:
        assert (kept.closed, unused.closed, newest.closed) == (False, True, False)
