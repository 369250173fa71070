"""Waiting for events and file descriptors."""

from __future__ import annotations

import asyncio
import socket

import pytest

from podwire.emulator.base.waits import shielded, until_readable, until_writable, wait_for_event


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


async def test_shielded_work_continues_and_its_handled_error_is_not_logged() -> None:
    loop = asyncio.get_running_loop()
    logged = []
    loop.set_exception_handler(lambda _, context: logged.append(context))
    work = loop.create_future()
    impatient, patient = shielded(work), shielded(work)
    impatient.cancel()
    await asyncio.sleep(0)
    work.set_exception(ConnectionError())
    with pytest.raises(ConnectionError):
        await patient
    assert logged == []


async def test_a_shield_passes_on_the_result_and_the_cancellation_of_its_work() -> None:
    assert await shielded(asyncio.sleep(0, "result")) == "result"
    work = asyncio.get_running_loop().create_future()
    waiting = shielded(work)
    work.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
