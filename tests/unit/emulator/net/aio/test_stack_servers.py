"""Clients of servers on the host, over the emulated network or past it."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING

from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.layer import Layer
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.aio.stack_servers import Server, ServerNetwork
from podwire.emulator.net.stack.kernel import Kernel

if TYPE_CHECKING:
    from pathlib import Path

HERE, PORT = "127.0.0.1", 6443


class Client(asyncio.Protocol):
    """Collects the data from a server."""

    def __init__(self) -> None:
        self.data = b""
        self.transport: asyncio.BaseTransport | None = None
        self.lost = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.data += data

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost.set()

    async def close(self) -> None:
        assert self.transport is not None
        self.transport.close()
        await self.lost.wait()


class Greeter(asyncio.Protocol):
    """Sends one message and waits for the connection to close."""

    def __init__(self, text: bytes) -> None:
        self._text = text

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.write(self._text)  # type: ignore[attr-defined]


def direct_layer(protocol: asyncio.BaseProtocol, server: Server, has_tls: bool) -> Layer:
    return Layer(protocol)


async def test_new_connections_use_the_emulated_network_when_they_must() -> None:
    loop = asyncio.get_running_loop()
    kernel = Kernel("node", clock=loop.time, rng=random.Random(0))
    driver = KernelDriver(kernel, loop=loop)
    driver.start()
    network = StackNetwork(kernel.root, loop)
    emulated = await network.create_server(lambda: Greeter(b"emulated"), HERE, PORT)
    direct = await loop.create_server(lambda: Greeter(b"direct"), HERE, 0)
    port = direct.sockets[0].getsockname()[1]
    broken: set[str] = set()
    servers = ServerNetwork(
        network, [Server(HERE, port, HERE, PORT)], broken.__contains__, direct_layer
    )

    async def connect() -> Client:
        _, client = await servers.create_connection(Client, HERE, port)
        while not client.data:
            await asyncio.sleep(0)
        return client

    try:
        async with asyncio.timeout(60):
            first = await connect()
            assert first.data == b"direct"
            broken.add(HERE)
            await first.close()
            second = await connect()
            assert second.data == b"emulated"
            broken.clear()
            third = await connect()
            assert third.data == b"direct"
            assert not second.lost.is_set()
            await second.close()
            await third.close()
    finally:
        emulated.close()
        direct.close()
        driver.stop()


async def test_a_servers_unix_socket_is_used_while_it_is_there(tmp_path: Path) -> None:
    loop = asyncio.get_running_loop()
    kernel = Kernel("node", clock=loop.time, rng=random.Random(0))
    path = str(tmp_path / "api")
    by_port = await loop.create_server(lambda: Greeter(b"port"), HERE, 0)
    by_path = await loop.create_unix_server(lambda: Greeter(b"path"), path)
    port = by_port.sockets[0].getsockname()[1]
    server = Server(HERE, port, HERE, PORT, path)
    servers = ServerNetwork(
        StackNetwork(kernel.root, loop), [server], lambda ip: False, direct_layer
    )

    async def said() -> bytes:
        _, client = await servers.create_connection(Client, HERE, port)
        while not client.data:
            await asyncio.sleep(0)
        await client.close()
        return client.data

    async with by_port, asyncio.timeout(60):
        async with by_path:
            assert await said() == b"path"
        assert await said() == b"port"
