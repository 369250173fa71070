"""A cancelled ``create_connection`` leaves no connection behind."""

from __future__ import annotations

import asyncio
import random

import pytest

from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.kernel import Kernel


async def test_a_cancellation_right_after_the_handshake_closes_the_connection() -> None:
    loop = asyncio.get_running_loop()
    kernel = Kernel("node", clock=loop.time, rng=random.Random(1))
    kernel.root.link_set("lo", up=True)
    driver = KernelDriver(kernel, loop=loop, drain=lambda: None)
    network = StackNetwork(kernel.root, loop)
    transports: list[asyncio.BaseTransport] = []

    class Cancelling(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            transports.append(transport)
            connecting.cancel()

    driver.start()
    server = await network.create_server(asyncio.Protocol, "127.0.0.1", 179)
    connecting = asyncio.create_task(network.create_connection(Cancelling, "127.0.0.1", 179))
    with pytest.raises(asyncio.CancelledError):
        await connecting
    assert [transport.is_closing() for transport in transports] == [True]
    server.close()
    driver.stop()
