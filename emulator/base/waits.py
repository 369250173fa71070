"""Waits for an event, a future or a file descriptor on the running event loop."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.base import task_order

if TYPE_CHECKING:
    import socket
    from collections.abc import Awaitable, Coroutine
    from typing import Any


async def wait_for_event(event: asyncio.Event, timeout_s: float | None) -> bool:
    """Wait until the event is set; return False if the timeout, if any, expires first."""
    try:
        async with asyncio.timeout(timeout_s):
            await event.wait()
    except TimeoutError:
        return False
    return True


def shielded[T](work: Awaitable[T]) -> asyncio.Future[T]:
    """Return a future for the result of ``work``, which continues if that future is cancelled.

    ``asyncio.shield`` logs a later exception even if another waiter handles it.
    """
    shared = asyncio.ensure_future(work)
    if shared.done():
        return shared
    own: asyncio.Future[T] = shared.get_loop().create_future()

    def pass_on(_: object) -> None:
        if shared.cancelled():
            own.cancel()
            return
        error = shared.exception()
        if own.cancelled():
            return
        if error is None:
            own.set_result(shared.result())
        else:
            own.set_exception(error)

    shared.add_done_callback(pass_on)
    own.add_done_callback(lambda _: shared.remove_done_callback(pass_on))
    return own


async def run_until_set(
    event: asyncio.Event, work: Coroutine[Any, Any, int], status: int, *, name: str
) -> int:
    """Run work in a task; if the event is set first, cancel the task and return ``status``."""
    running = asyncio.create_task(work, name=name)
    waiting = asyncio.create_task(event.wait(), name=f"{name}.event")
    try:
        await asyncio.wait((running, waiting), return_when=asyncio.FIRST_COMPLETED)
        return running.result() if running.done() else status
    finally:
        running.cancel()
        waiting.cancel()
        await task_order.join(running, waiting)


async def until_readable(descriptor: int | socket.socket) -> None:
    """Wait until a read or an accept would not block."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(descriptor)


async def until_writable(descriptor: int) -> None:
    """Wait until a write would not block."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_writer(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_writer(descriptor)
