"""Connects to a name with addresses of both families, as curl and Go do (RFC 8305)."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
    Dial = Callable[[str], Awaitable[Streams]]


async def connect_first(addresses: Sequence[str], dial: Dial, fallback_s: float) -> Streams:
    """Return the first connection that succeeds, or raise the OSError of the first address.

    The addresses of a family are tried in turn.  The second family starts when the first has
    failed, or concurrently after ``fallback_s``.
    """
    first = [each for each in addresses if (":" in each) == (":" in addresses[0])]
    second = [each for each in addresses if each not in first]
    if not second:
        return await _in_turn(first, dial)
    tasks = [asyncio.create_task(_in_turn(first, dial), name="dial.first")]
    winner = None
    try:
        await asyncio.wait(tasks, timeout=fallback_s)
        if not _has_connected(tasks[0]):
            tasks.append(asyncio.create_task(_in_turn(second, dial), name="dial.fallback"))
        while not any(map(_has_connected, tasks)) and not all(task.done() for task in tasks):
            running = [task for task in tasks if not task.done()]
            await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        winner = next(filter(_has_connected, tasks), tasks[0])
        return winner.result()
    finally:
        for task in tasks:
            if task is not winner:
                task.add_done_callback(_close)
                task.cancel()


async def _in_turn(addresses: Sequence[str], dial: Dial) -> Streams:
    errors = []
    for address in addresses:
        try:
            return await dial(address)
        except OSError as error:
            errors.append(error)
    raise errors[0]


def _has_connected(task: asyncio.Task[Streams]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None


def _close(task: asyncio.Task[Streams]) -> None:
    if _has_connected(task):
        task.result()[1].close()
