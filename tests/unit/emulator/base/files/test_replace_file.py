"""Files that others read while they are replaced."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path


def test_writers_with_the_same_pid_do_not_disturb_each_other(tmp_path: Path) -> None:
    path = tmp_path / "ca.crt"
    contents = [bytes([number]) * 10_000 for number in range(200)]
    with ThreadPoolExecutor(4) as threads:
        for _ in threads.map(lambda data: replace_file(path, data), contents):
            assert path.read_bytes() in contents
    assert [each.name for each in tmp_path.iterdir()] == ["ca.crt"]
    assert path.stat().st_mode & 0o777 == 0o600


def test_nothing_is_left_if_the_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text("old")

    def full(descriptor: int, mode: int) -> None:
        raise OSError("No space left on device")

    monkeypatch.setattr(os, "fchmod", full)
    with pytest.raises(OSError, match="No space left"):
        replace_file(path, b"new")
    assert [each.name for each in tmp_path.iterdir()] == ["tokens.csv"]
    assert path.read_text() == "old"
