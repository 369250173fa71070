"""The fabric keeps the data of a paused host until it resumes."""

from __future__ import annotations

import asyncio

import pytest

from podwire.emulator.net.sim import fabric
from podwire.emulator.net.sim.world import World, simulate


@pytest.mark.parametrize("paused", ["sender", "receiver"])
def test_datagrams_wait_in_their_order_up_to_a_limit(monkeypatch, paused: str) -> None:
    monkeypatch.setattr(fabric, "MAX_WAITING_DATAGRAMS", 3)

    async def scenario(world: World) -> None:
        sender, receiver = world.host("sender", "10.0.0.1"), world.host("receiver", "10.0.0.2")
        arrived: list[int] = []
        world.fabric.pause(world.fabric.find(paused))
        for number in range(5):
            world.fabric.send(
                sender, receiver.address, 1, "udp", lambda _, each=number: arrived.append(each)
            )
        await asyncio.sleep(10)
        assert not arrived
        world.fabric.unpause(world.fabric.find(paused))
        await asyncio.sleep(0.001)
        assert arrived == [0, 1, 2]

    simulate(scenario)


def test_the_data_of_a_closed_connection_waits_too() -> None:
    async def scenario(world: World) -> None:
        server = world.host("server", "10.0.0.1")

        async def respond(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            world.fabric.pause(server)
            writer.write(b"last words")
            writer.close()

        await server.spawn(asyncio.start_server(respond, server.address, 80), name="listen")
        reader, writer = await asyncio.open_connection(server.address, 80)
        reading = asyncio.create_task(reader.read())
        await asyncio.sleep(10)
        assert not reading.done()
        world.fabric.unpause(server)
        assert await reading == b"last words"
        writer.close()

    simulate(scenario)
