"""Work that runs in a helper process."""

from __future__ import annotations

import asyncio
import os
import signal
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.supervisor.helper import Helper
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from pathlib import Path


async def test_the_event_loop_keeps_running_while_the_helper_works(tmp_path: Path) -> None:
    go_on = tmp_path / "go-on"
    os.mkfifo(go_on)
    helper = Helper(go_on.read_text)
    done = asyncio.create_task(helper.done())
    await asyncio.sleep(0)
    assert not done.done()
    await asyncio.to_thread(go_on.write_text, "now")
    await done
    helper.finish()  # a second time, which does nothing


def test_an_error_in_the_helper_is_raised_in_the_parent() -> None:
    def work() -> None:
        raise UsageError("no room for a key")

    with pytest.raises(UsageError, match=r"^no room for a key$"):
        Helper(work).finish()


def test_a_killed_helper_is_reported() -> None:
    helper = Helper(lambda: os.kill(os.getpid(), signal.SIGKILL))
    with pytest.raises(PodwireError, match="killed by SIGKILL"):
        helper.finish()
