"""A file that the user named stays what it is, and keeps its content if writing fails."""

from __future__ import annotations

import errno
import os
import stat
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.files.output_file import (
    open_private_file,
    protect_redirected,
    write_output_file,
)

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


@pytest.mark.parametrize("exists", [True, False])
def test_a_symbolic_link_is_written_through(tmp_path: Path, exists: bool) -> None:
    if exists:
        (tmp_path / "real").write_bytes(b"old and long")
    (tmp_path / "link").symlink_to("real")
    write_output_file(tmp_path / "link", b"new")
    assert (tmp_path / "link").is_symlink()
    assert (tmp_path / "real").read_bytes() == b"new"
    assert sorted(os.listdir(tmp_path)) == ["link", "real"]


def test_an_ordinary_file_keeps_its_mode(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.touch()
    path.chmod(0o640)
    write_output_file(path, b"new")
    assert stat.S_IMODE(path.stat().st_mode) == 0o640


def write_whole(path: Path) -> None:
    write_output_file(path, b"new", private=True)


def write_stream(path: Path) -> None:
    with open_private_file(path) as file:
        file.write(b"new")


def write_redirected(path: Path) -> None:
    with path.open("wb") as file:
        protect_redirected(file)
        file.write(b"new")


def write_descriptor(path: Path) -> None:
    with path.open("wb") as file:
        write_output_file(f"/dev/fd/{file.fileno()}", b"new", private=True)


@pytest.mark.parametrize("write", [write_whole, write_stream, write_redirected, write_descriptor])
@pytest.mark.parametrize("before", ["nothing", "file", "hard link", "symbolic link"])
def test_a_private_file_gets_mode_0600(
    tmp_path: Path, write: Callable[[Path], None], before: str
) -> None:
    path, old = tmp_path / "file", tmp_path / "old"
    old.write_bytes(b"longer old content")
    old.chmod(0o666)
    create = {"file": os.rename, "hard link": os.link, "symbolic link": os.symlink}
    if before in create:
        create[before](old, path)
    write(path)
    assert (stat.S_IMODE(path.stat().st_mode), path.read_bytes()) == (0o600, b"new")


@pytest.mark.parametrize("write", [write_whole, write_stream, write_redirected, write_descriptor])
def test_a_pipe_keeps_its_mode(tmp_path: Path, write: Callable[[Path], None]) -> None:
    os.mkfifo(path := tmp_path / "pipe")
    path.chmod(0o666)
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        write(path)
        assert (stat.S_IMODE(path.stat().st_mode), reader.read()) == (0o666, b"new")


@pytest.mark.parametrize("write", [write_whole, write_stream])
def test_a_file_that_cannot_become_private_is_not_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, write: Callable[[Path], None]
) -> None:
    def not_the_owner(descriptor: int, mode: int) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    (path := tmp_path / "file").write_bytes(b"old")
    path.chmod(0o666)
    monkeypatch.setattr(os, "fchmod", not_the_owner)
    with pytest.raises(PermissionError, match="cannot set mode 0600") as raised:
        write(path)
    assert (raised.value.filename, path.read_bytes()) == (str(path), b"old")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_the_owner_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.touch()
    os.chown(path, 1234, 4321)
    write_output_file(path, b"new")
    assert (path.stat().st_uid, path.stat().st_gid, path.read_bytes()) == (1234, 4321, b"new")


@pytest.mark.parametrize("data", [b"", b"new", b"longer than the old content"])
def test_hard_links_are_kept(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "one").write_bytes(b"old content")
    os.link(tmp_path / "one", tmp_path / "two")
    write_output_file(tmp_path / "one", data)
    assert (tmp_path / "two").read_bytes() == data


def test_a_named_pipe_receives_the_data(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        write_output_file(tmp_path / "pipe", b"new")
        assert reader.read() == b"new"
    assert (tmp_path / "pipe").is_fifo()


def test_a_redirected_descriptor_is_appended_to(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(b"old ")
    with (tmp_path / "log").open("ab") as log:
        (tmp_path / "stdout").symlink_to(f"/dev/fd/{log.fileno()}")
        write_output_file(tmp_path / "stdout", b"new")
    assert (tmp_path / "log").read_bytes() == b"old new"


def test_a_mount_point_is_written_in_place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def busy(*_: object) -> None:
        raise OSError(errno.EBUSY, "Device or resource busy")

    (tmp_path / "file").write_bytes(b"old content")
    monkeypatch.setattr(os, "replace", busy)
    write_output_file(tmp_path / "file", b"new")
    assert [each.read_bytes() for each in tmp_path.iterdir()] == [b"new"]


@pytest.mark.parametrize("linked", [False, True])
def test_a_full_disk_leaves_the_old_content(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, linked: bool
) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"old")
    if linked:
        os.link(path, tmp_path / "other")
    write = os.write

    def fill(descriptor: int, data: memoryview) -> int:
        write(descriptor, data[:2])
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as disk:
        disk.setattr(os, "write", fill)
        with pytest.raises(OSError, match="No space left") as caught:
            write_output_file(path, b"longer than the old content")
    assert caught.value.filename == str(path)
    assert {each.read_bytes() for each in tmp_path.iterdir()} == {b"old"}
