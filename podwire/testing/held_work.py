"""Finds out whether a freeze keeps served code from work that is due.

A ``hang`` of an idle program may match no packet and test nothing.  ``fault_effects`` counts such
held work as an effect when it decides whether the fault has missed.
"""

from __future__ import annotations

import asyncio
import inspect
from typing import TYPE_CHECKING, Any

from podwire.testing.instances import freezer
from podwire.testing.instances.errors import is_users
from podwire.testing.instances.instance import CURRENT, State

if TYPE_CHECKING:
    from podwire.testing.serving.replica import Replica


def has_held_work(replica: Replica) -> bool:
    """Return whether the user's code would have run; the timers of an idle server do not count."""
    run = replica._living()
    if run is None or run.instance.state is not State.FROZEN:
        return False
    loop = run.instance.loop
    return any(
        _is_users(each._callback) or any(map(_wakes_users_code, each._args))
        for each in freezer.callbacks(loop, CURRENT, run.instance)
        if not each.cancelled()
        and not (isinstance(each, asyncio.TimerHandle) and each.when() > loop.time())
    )


def _wakes_users_code(argument: Any) -> bool:
    """Return whether a callback's argument is a future that the user's code awaits."""
    waiting = argument._callbacks if isinstance(argument, asyncio.Future) else None
    return any(_is_users(callback) for callback, _ in waiting or ())


def _is_users(callback: Any) -> bool:
    """Return whether a callback is the user's function, or resumes the user's coroutine."""
    task = getattr(callback, "__self__", None)
    code = getattr(callback, "__code__", None)
    awaited: Any = task.get_coro() if isinstance(task, asyncio.Task) else None
    while inspect.iscoroutine(awaited):
        if awaited.cr_code is not asyncio.sleep.__code__:
            code = awaited.cr_code
        awaited = awaited.cr_await
    return code is not None and is_users(code.co_filename)
