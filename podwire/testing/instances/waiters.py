"""Removes crashed code from the locks, conditions and queues at which it waits.

Other code may share these objects.  A dead waiter would swallow the next wake-up, and one that has
already been woken must pass its wake-up on.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import inspect
import threading
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from types import FrameType

# When one of these coroutines is cancelled, it only updates its own object, and does not wait.
_WITHDRAWING: Final = {
    "asyncio.locks": ("Lock.acquire", "Semaphore.acquire", "Event.wait"),
    "asyncio.queues": ("Queue.get", "Queue.put"),
    "anyio._backends._asyncio": (
        "Lock.acquire",
        "Semaphore.acquire",
        "CapacityLimiter.acquire_on_behalf_of",
    ),
    "anyio.streams.memory": ("MemoryObjectReceiveStream.receive", "MemoryObjectSendStream.send"),
    "aiohttp.connector": ("BaseConnector._wait_for_available_connection",),
}


def end_task(task: asyncio.Task[Any]) -> None:
    """Mark a task as cancelled without resuming it, which wakes the code that awaits it."""
    future: Any = next(cls for cls in type(task).__mro__ if cls.__name__ == "Future")
    future.cancel(task)


def remove_task_waiter(task: Any) -> None:
    """Remove a suspended task from the lock, condition or queue at which it waits."""
    chain = _awaited_by(task.get_coro())
    for coroutine in reversed(chain):
        frame, code = coroutine.cr_frame, coroutine.cr_code
        if frame is None:
            continue
        if code is asyncio.Condition.wait.__code__:
            _leave_condition(frame.f_locals["self"], frame.f_locals["fut"])
        elif code.co_qualname == "BaseConnector.connect" and "placeholder" in frame.f_locals:
            # aiohttp reserves a place in its pool while it connects.
            variables = frame.f_locals
            variables["self"]._release_acquired(variables["key"], variables["placeholder"])
        elif coroutine is chain[-1] and _withdraws(frame):
            if task._fut_waiter is not None:
                task._fut_waiter.cancel()
            with contextlib.suppress(asyncio.CancelledError, Exception):
                coroutine.throw(asyncio.CancelledError())


def _withdraws(frame: FrameType) -> bool:
    return frame.f_code.co_qualname in _WITHDRAWING.get(frame.f_globals.get("__name__", ""), ())


def _awaited_by(coroutine: Any) -> list[Any]:
    """Return a coroutine and those that it awaits, from the outermost to the innermost."""
    chain = []
    while coroutine is not None:
        if hasattr(coroutine, "cr_await"):
            chain.append(coroutine)
            coroutine = coroutine.cr_await
        else:
            coroutine = _awaited_through(coroutine)
    return chain


def _awaited_through(awaitable: Any) -> Any:
    """Return what a generator awaits, or the generator or coroutine behind a wrapper in C."""
    for name in ("gi_yieldfrom", "ag_await"):
        if hasattr(awaitable, name):
            return getattr(awaitable, name)
    for each in gc.get_referents(awaitable):
        if inspect.isasyncgen(each) or inspect.iscoroutine(each):
            return each
    return None


def _leave_condition(condition: Any, waiter: asyncio.Future[bool]) -> None:
    with contextlib.suppress(ValueError):
        condition._waiters.remove(waiter)
    if not waiter.done() or waiter.cancelled():
        return
    for each in condition._waiters:
        if not each.done():
            each.set_result(False)
            return


def remove_thread_waiter(frame: FrameType) -> None:
    """If a frame waits for a ``threading.Condition``, as queues and events do, remove it there."""
    if frame.f_code is not threading.Condition.wait.__code__ or "waiter" not in frame.f_locals:
        return
    waiters = frame.f_locals["self"]._waiters
    try:
        waiters.remove(frame.f_locals["waiter"])
    except ValueError:  # it has been notified
        with contextlib.suppress(IndexError, RuntimeError):
            waiters.popleft().release()
