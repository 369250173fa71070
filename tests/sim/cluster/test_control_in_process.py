"""The in-process control transport behaves like a Unix socket, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.in_process import MAX_PENDING_BYTES, InProcess
from podwire.emulator.host.sockets.control import Call, ControlClient, ControlError, ControlServer
from podwire.emulator.net.sim.host import current_host
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.net.sim.world import World

CHUNK = bytes(64 * 1024)


class Server:
    def __init__(self) -> None:
        self.transport = InProcess()
        self.listening = asyncio.Event()
        self.flooded = 0
        self.flood_ended = asyncio.Event()

    async def run(self) -> None:
        handlers = {name: getattr(self, name) for name in ("host", "echo", "flood", "wait")}
        server = ControlServer(handlers, logging.getLogger("test"))
        await server.listen("node", self.transport)
        self.listening.set()
        try:
            await asyncio.Event().wait()
        finally:
            await server.close()

    async def host(self, call: Call) -> str:
        host = current_host.get()
        assert host is not None
        return f"{call.param('prefix', str)}{host.name}"

    async def echo(self, call: Call) -> AsyncGenerator[object]:
        while value := await call.feed.get():
            yield value

    async def flood(self, call: Call) -> AsyncGenerator[object]:
        try:
            while True:
                self.flooded += len(CHUNK)
                yield CHUNK
        finally:
            self.flood_ended.set()

    async def wait(self, call: Call) -> None:
        await asyncio.Event().wait()


def test_calls_streams_errors_and_a_crash() -> None:
    async def feed() -> AsyncGenerator[object]:
        for value in (b"a", CHUNK * 8, b""):
            yield value

    async def main(world: World) -> None:
        server, host = Server(), world.host("node-0", "10.0.0.1")
        host.spawn(server.run(), name="control")
        await server.listening.wait()
        async with ControlClient("node", server.transport) as client:
            assert await client.call("host", prefix="on ") == "on node-0"
            assert [item async for item in client.stream("echo", feed=feed())] == [b"a", CHUNK * 8]
            with pytest.raises(UsageError, match="'prefix' is missing"):
                await client.call("host")
            async with contextlib.aclosing(client.stream("flood")) as items:
                assert await anext(items) == CHUNK
            await server.flood_ended.wait()
            assert world.clock.monotonic() == 0
            waiting = asyncio.create_task(client.call("wait"))
            await asyncio.sleep(1)
            await host.crash()
            with pytest.raises(ControlError, match="disconnected"):
                await waiting
        with pytest.raises(UsageError, match="nothing is listening on node"):
            await server.transport.connect("node")

    simulate(main, seed=1)


def test_a_writer_blocks_until_the_reader_reads_or_disconnects() -> None:
    async def main(world: World) -> None:
        transport, written, ended = InProcess(), 0, asyncio.Event()

        async def flood(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            nonlocal written
            with contextlib.suppress(ConnectionError):
                while True:
                    writer.write(CHUNK)
                    written += len(CHUNK)
                    await writer.drain()
            ended.set()

        await transport.listen("node", flood)
        with pytest.raises(UsageError, match="already listening"):
            await transport.listen("node", flood)
        reader, writer = await transport.connect("node")
        await asyncio.sleep(1)
        assert 0 < written < 4 * MAX_PENDING_BYTES
        await reader.readexactly(8 * MAX_PENDING_BYTES)
        writer.close()
        await ended.wait()

    simulate(main, seed=1)
