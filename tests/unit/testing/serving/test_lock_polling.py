"""A pod that polls on the event loop for a lock of another pod's coroutine does not hang."""

from __future__ import annotations

import asyncio
import fcntl
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.testing.serving import files
from podwire.testing.serving.files import locks
from tests.support.bare_pods import Pod

if TYPE_CHECKING:
    from pathlib import Path

TRY = fcntl.LOCK_EX | fcntl.LOCK_NB


async def test_polling_is_rejected_only_while_it_blocks_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "MAX_LOOP_WAIT_S", 0.5)
    holder, poller = (Pod(name, asyncio.get_running_loop()) for name in ("holder", "poller"))
    path, now = tmp_path / "lock", [0.0]
    with files.files_in_pods(), path.open("w") as held, path.open("w") as wanted:
        monkeypatch.setattr("time.monotonic", lambda: now[0])
        holder(fcntl.flock, held, TRY)
        for _ in range(2):
            await asyncio.sleep(0)
            with pytest.raises(BlockingIOError):
                poller(fcntl.flock, wanted, TRY)
            now[0] += 1
        with pytest.raises(UsageError, match="polling loop"):
            poller(fcntl.flock, wanted, TRY)
        monkeypatch.undo()
        holder.die()
