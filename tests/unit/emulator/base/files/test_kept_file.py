"""Files that a process needs at its next start."""

from __future__ import annotations

import asyncio
import errno
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.files import kept_file
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.net.sim.world import simulate
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path


async def test_the_newest_text_is_kept_when_a_full_disk_has_space_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "var" / "addresses"
    file = KeptFile(path, logging.getLogger("node"))
    file.write("1")
    tries = []

    def full(path: Path, data: bytes, mode: int) -> None:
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


@pytest.mark.parametrize("users_text", [None, "mine"])
def test_a_delayed_default_never_replaces_the_users_file(
    tmp_path: Path, users_text: str | None
) -> None:
    path = tmp_path / "hosts"
    path.mkdir()

    async def scenario(_: object) -> None:
        KeptFile(path, logging.getLogger("node")).write_default("default")
        path.rmdir()
        if users_text is not None:
            path.write_text(users_text)
        await asyncio.sleep(2 * kept_file.RETRY_S)

    simulate(scenario)
    assert path.read_text() == (users_text or "default")
