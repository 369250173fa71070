"""Files that a process needs at its next start."""

from __future__ import annotations

import errno
import logging
from typing import TYPE_CHECKING

from podwire.emulator.base.files import kept_file
from podwire.emulator.base.files.kept_file import KeptFile
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


async def test_the_newest_text_is_kept_when_a_full_disk_has_space_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "var" / "addresses"
    file = KeptFile(path, logging.getLogger("node"))
    file.write("1")
    tries = []

    def full(path: Path, data: bytes) -> None:
        tries.append(data)
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as disk:
        disk.setattr(kept_file, "replace_file", full)
        disk.setattr(kept_file, "RETRY_S", 0.001)
        file.write("2")
        file.write("3")
        await until(lambda: len(tries) > 4)
        assert path.read_text() == "1"
    await until(lambda: path.read_text() == "3")
    assert tries[2:] == [b"3"] * (len(tries) - 2)
    (said,) = caplog.messages
    assert said == f"cannot write {path}: No space left on device; retrying"
