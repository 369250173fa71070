"""The client notices dead connections as client-go does, and sends renewed tokens."""

from __future__ import annotations

import asyncio
import socket

import pytest

from podwire.cluster.virtual.simulated_servers import SimulatedApi
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.aio.keepalive import CLIENT_GO, enable_keepalive
from podwire.emulator.net.sim.world import World, simulate

CONFIG = KubeConfig("http://10.0.0.1:80", token="first")


@pytest.mark.parametrize(
    ("fault", "noticed_after_s"),
    [("poweroff", 45), ("partition", 45), ("reboot", 30), ("short partition", 315)],
)
def test_a_watch_ends_when_keepalive_fails(fault: str, noticed_after_s: float) -> None:
    async def main(world: World) -> None:
        server, here = world.host("server", "10.0.0.1"), world.host("here", "10.0.0.2")
        await server.spawn(SimulatedApi().listen("10.0.0.1", 80), name="api")

        async def watch() -> None:
            async with (
                RestClient(CONFIG) as client,
                client.watch(PODS, resource_version="1", timeout_s=300) as batches,
            ):
                await anext(batches)

        watching = here.spawn(watch(), name="watch")
        await asyncio.sleep(0.1)
        if fault.endswith("partition"):
            world.fabric.partition([server], [here])
        else:
            await server.crash()
        await asyncio.sleep(5)
        if fault in ("reboot", "short partition"):
            server.is_up = True
            world.fabric.heal()
        with pytest.raises(ApiUnreachableError):
            await watching
        assert world.loop.time() == pytest.approx(noticed_after_s, abs=1.5)

    simulate(main)


async def test_keepalive_is_set_on_real_sockets() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_connection(asyncio.Protocol, *listener.getsockname())
        enable_keepalive(transport, CLIENT_GO)
        real = transport.get_extra_info("socket")
        assert real.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert real.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL) == CLIENT_GO.interval_s
        transport.abort()


def test_each_request_has_the_current_token() -> None:
    seen = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        seen.extend(line for line in head.splitlines() if line.startswith(b"Authorization"))
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{}")
        writer.close()

    async def main(world: World) -> None:
        server = world.host("server", "10.0.0.1")
        await server.spawn(asyncio.start_server(respond, "10.0.0.1", 80), name="api")
        async with RestClient(CONFIG, read_token=iter(["second", "third"]).__next__) as client:
            await client.list(PODS)
            await client.list(PODS)

    simulate(main)
    assert seen == [b"Authorization: Bearer second", b"Authorization: Bearer third"]
