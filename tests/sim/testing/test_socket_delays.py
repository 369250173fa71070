"""How long the calls of served sockets take, now and with an older replay file."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
import time

import pytest

from podwire import Cluster
from podwire.testing.simulation.simulation import Simulation

SERVER = ("server", 80)


async def answer_twice(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer two requests of two bytes, and then stop reading."""
    for _ in range(2):
        if await reader.readexactly(2) == b"ab":
            writer.write(b"k")
    await asyncio.Future()


def second_request_s(nodelay: int) -> float:
    with socket.create_connection(SERVER) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, nodelay)
        for _ in range(2):
            began = time.monotonic()
            sock.send(b"a")
            sock.send(b"b")
            sock.recv(1)
        return time.monotonic() - began


def lingering_close_s() -> float:
    with socket.create_connection(SERVER, timeout=1) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 3))
        with contextlib.suppress(TimeoutError):
            sock.sendall(bytes(16_000_000))
        began = time.monotonic()
    return time.monotonic() - began


async def close_with_unsent_data_s() -> float:
    _, writer = await asyncio.open_connection(*SERVER)
    writer.write(bytes(16_000_000))
    writer.close()
    began = time.monotonic()
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(writer.wait_closed(), 5)
    return time.monotonic() - began


async def measure() -> dict[str, float]:
    return {
        "nagle": await asyncio.to_thread(second_request_s, 0),
        "nodelay": await asyncio.to_thread(second_request_s, 1),
        "linger": await asyncio.to_thread(lingering_close_s),
        "close": await close_with_unsent_data_s(),
    }


async def measure_in_a_pod() -> dict[str, float]:
    async with (
        Cluster(nodes=1, time="virtual") as cluster,
        cluster.serve(answer_twice, name="server", port=80),
    ):
        return await cluster.call(measure)


@pytest.mark.slow
def test_calls_wait_as_on_linux() -> None:
    with Simulation(0) as simulation:
        delays = simulation.run(measure_in_a_pod())
    assert delays == pytest.approx({"nagle": 0.04, "nodelay": 0, "linger": 3, "close": 5}, abs=0.01)
