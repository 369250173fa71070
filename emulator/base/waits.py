"""Waits for an event or a file descriptor on the running event loop."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import socket
    from collections.abc import Coroutine
    from typing import Any


async def wait_for_event(event: asyncio.Event, timeout_s: float | None) -> bool:
    """Wait until the event is set; return False if the timeout, if any, expires first."""
    try:
        async with asyncio.timeout(timeout_s):
            await event.wait()
    except TimeoutError:
        return False
    return True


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
        await asyncio.gather(running, waiting, return_exceptions=True)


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
