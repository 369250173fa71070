"""A simulated server has the methods of asyncio's server that end its connections."""

from __future__ import annotations

import asyncio

import pytest

from podwire.emulator.net.sim.world import World, simulate


@pytest.mark.parametrize("resets", [False, True])
def test_a_server_ends_the_connections_that_it_accepted(resets: bool) -> None:
    async def scenario(world: World) -> None:
        host = world.host("server", "10.0.0.1")
        accepted: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
        starting = asyncio.start_server(lambda _, end: accepted.put_nowait(end), host.address, 80)
        server = await host.spawn(starting, name="listen")
        reader, writer = await asyncio.open_connection(host.address, 80)
        other_end = await accepted.get()
        if resets:
            server.abort_clients()
            with pytest.raises(ConnectionResetError):
                await reader.read()
        else:
            server.close_clients()
            assert await reader.read() == b""
        assert other_end.is_closing()
        assert server.is_serving()
        writer.close()

    simulate(scenario)
