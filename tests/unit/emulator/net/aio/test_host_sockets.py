"""The server for relays on the host, with real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import logging
import os
import random
import select
import socket
import struct
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.aio import host_sockets
from podwire.emulator.net.aio.host_sockets import HostSockets
from podwire.emulator.net.aio.relay import Relays
from tests.support.waiting import DEADLINE_S, until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

HOST = "127.0.0.1"


@contextlib.asynccontextmanager
async def relayed() -> AsyncIterator[tuple]:
    """Yield the streams of a client and of a server, and check that no descriptor is left."""
    loop, accepted = asyncio.get_running_loop(), asyncio.Queue()
    before = set(os.listdir("/proc/self/fd"))
    far = await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), HOST, 0)
    dial = functools.partial(
        loop.create_connection, host=HOST, port=far.sockets[0].getsockname()[1]
    )
    relays, listener = Relays(logging.getLogger("relay")), socket.create_server((HOST, 0))
    server = HostSockets(loop).serve(listener, relays.factory(dial, "test"))
    async with asyncio.timeout(DEADLINE_S):
        client = await asyncio.open_connection(*listener.getsockname())
        other = await accepted.get()
        server.close()
        yield (*client, *other)
    for each in (client[1], other[1], far):
        each.close()
    await until(lambda: not relays and len(os.listdir("/proc/self/fd")) <= len(before), "all ends")


@pytest.mark.parametrize("has_epoll", [True, False])
async def test_each_direction_carries_more_than_the_buffers_hold_and_closes_independently(
    has_epoll: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_epoll:
        monkeypatch.delattr(select, "epoll")
    data = random.Random(1).randbytes(12_000_000)
    async with relayed() as (reader, writer, far_reader, far_writer):
        for sender, receiver in ((writer, far_reader), (far_writer, reader)):
            sender.write(data)
            sender.write_eof()
            assert await receiver.read() == data


async def test_a_client_that_does_not_read_stops_the_server() -> None:
    async with relayed() as (reader, _, _, far_writer):
        far_writer.write(bytes(size := 40_000_000))
        for _ in range(1000):
            await asyncio.sleep(0)
        assert far_writer.transport.get_write_buffer_size()
        far_writer.close()
        assert len(await reader.read()) == size


@pytest.mark.parametrize("by_client", [True, False])
async def test_a_reset_is_passed_on(by_client: bool) -> None:
    async with relayed() as (reader, writer, far_reader, far_writer):
        writer.write(b"x")
        await far_reader.readexactly(1)
        ending, other = (writer, far_reader) if by_client else (far_writer, reader)
        linger = struct.pack("ii", 1, 0)
        ending.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        ending.transport.abort()
        with pytest.raises(ConnectionResetError):
            await other.read()


async def test_a_server_resumes_when_there_are_descriptors_again(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def failing_once(real):
        failures = [OSError(errno.EMFILE, "Too many open files")]

        def call(*arguments):
            if failures:
                raise failures.pop()
            return real(*arguments)

        return call

    class Closing(asyncio.Protocol):
        def connection_made(self, transport) -> None:
            transport.write(b"served")
            transport.close()

    listener = socket.create_server((HOST, 0))
    server = HostSockets(asyncio.get_running_loop()).serve(listener, Closing)
    monkeypatch.setattr(host_sockets, "ACCEPT_RETRY_S", 0.001)
    monkeypatch.setattr(socket.socket, "accept", failing_once(socket.socket.accept))
    monkeypatch.setattr(select, "epoll", failing_once(select.epoll))
    reader, writer = await asyncio.open_connection(*listener.getsockname())
    async with asyncio.timeout(DEADLINE_S):
        assert await reader.read() == b"served"
    writer.close()
    server.close()
    assert "out of system resource" in caplog.text
    caplog.clear()
