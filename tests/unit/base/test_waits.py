"""Waiting for events and file descriptors."""

from __future__ import annotations

import asyncio
import socket

from podwire.emulator.base.waits import until_readable, until_writable, wait_for_event


async def test_the_result_shows_whether_the_event_was_set() -> None:
    event = asyncio.Event()
    assert not await wait_for_event(event, 0)
    asyncio.get_running_loop().call_soon(event.set)
    assert await wait_for_event(event, None)


async def test_a_descriptor_is_watched_only_during_the_wait() -> None:
    loop = asyncio.get_running_loop()
    ours, theirs = socket.socketpair()
    with ours, theirs:
        reading = asyncio.create_task(until_readable(ours))
        await until_writable(theirs.fileno())
        assert not reading.done()
        theirs.send(b"x")
        await reading
        assert not loop.remove_reader(ours)
        assert not loop.remove_writer(theirs)
