"""A forked process continues its parent's event loop, as each run of the fault search does."""

from __future__ import annotations

import subprocess
import sys

PROGRAM = """
import asyncio, os
from podwire.emulator.base.cpython.forked_loop import loop_kept_across_fork

async def main():
    own = asyncio.current_task()
    other = asyncio.create_task(asyncio.Event().wait())
    with loop_kept_across_fork(asyncio.get_running_loop()):
        child = os.fork()
    if child:
        os.waitpid(child, 0)
    print(asyncio.current_task() is own, asyncio.all_tasks() == {own, other}, flush=True)
    if not child:
        os._exit(0)

asyncio.run(main())
"""


def test_both_processes_know_the_current_task_and_all_others() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60
    )
    assert (done.stdout, done.stderr) == ("True True\n" * 2, "")
