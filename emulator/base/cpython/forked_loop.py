"""Lets a forked process continue the event loop that was running in its parent."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator


@contextlib.contextmanager
def loop_kept_across_fork(loop: asyncio.AbstractEventLoop) -> Generator[None]:
    """Restore asyncio's state after a block that forks.

    In a child, asyncio forgets the running loop, the current task and the list of all tasks.  A
    task can be added to that list again only if it was removed before.
    """
    current, tasks = asyncio.current_task(loop), asyncio.all_tasks(loop)
    for task in tasks:
        asyncio._unregister_task(task)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)
        for task in tasks:
            asyncio._register_task(task)
        if current is not None and asyncio.current_task(loop) is None:
            asyncio._enter_task(loop, current)
