"""Disposes of the tasks, timers and threads of an instance that has exited or been shut down.

Its tasks are cancelled, as by ``asyncio.run``.  This happens as late as possible, without network
access, and takes no virtual time.  For an instance that was killed, see ``crash``.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances import freezer
from podwire.testing.instances.instance import CURRENT
from podwire.testing.patches.installer import assign
from podwire.testing.serving.threads import end_threads

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.testing.instances.instance import Instance

# How often a task is cancelled; one that ignores all of it is abandoned.
MAX_CANCELLATIONS: Final = 50
# Iterations of the loop after each cancellation, for the cleanup that needs no time.
ITERATIONS: Final = 4
# The packages whose callbacks must still run, because tasks cannot finish without them.
PLUMBING: Final = ("asyncio", "anyio", "podwire")


async def unwind(instance: Instance, spare: Collection[str] = ()) -> None:
    """Cancel the tasks of a dead instance, except those with a name in ``spare``.

    Spared tasks stay stopped until the next call.
    """
    loop = asyncio.get_running_loop()
    cancelled: dict[asyncio.Task[Any], None] = {}
    left: list[asyncio.Task[Any]] = []
    try:
        end_threads(instance)
        _drop_callbacks(instance)
        for attempt in range(MAX_CANCELLATIONS + 1):
            tasks = freezer.tasks(loop, CURRENT, instance)
            left = [task for task in tasks if task.get_name() not in spare]
            if attempt == MAX_CANCELLATIONS or (attempt and not left):
                break
            for task in left:
                task.cancel()
                cancelled[task] = None
            freezer.release(loop, instance)
            for _ in range(ITERATIONS):
                await asyncio.sleep(0)
                _drop_callbacks(instance)
    finally:
        if (spare or left) and freezer.can_hold(loop):
            freezer.hold(loop, CURRENT, instance)
    for task in cancelled:
        if task.done() and not task.cancelled():
            task.exception()  # the errors of a dead program are irrelevant
    for task in left:
        task.cancel()  # the callback is held back, and keeps the task from being collected
        # Otherwise, closing the loop would wait for it forever.
        asyncio.tasks._unregister_task(task)
        assign("asyncio.Task: _log_destroy_pending", task, False)


def _drop_callbacks(instance: Instance) -> None:
    for handle in freezer.callbacks(instance.loop, CURRENT, instance):
        if isinstance(handle, asyncio.TimerHandle) or not _is_plumbing(handle._callback):
            handle.cancel()


def _is_plumbing(callback: object) -> bool:
    if isinstance(getattr(callback, "__self__", None), asyncio.Future):
        return True
    return (getattr(callback, "__module__", None) or "").partition(".")[0] in PLUMBING
