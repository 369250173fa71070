"""serf's RPC over real connections."""

from __future__ import annotations

import asyncio
import random
import time
from typing import TYPE_CHECKING, cast

import pytest

from podwire.agents.gossip.core.events import UserEventReceived
from podwire.agents.gossip.node.rpc_server import MAX_UNREAD, RpcServer
from podwire.emulator.base.clock import Clock
from podwire.emulator.host.role import RoleEnv

if TYPE_CHECKING:
    from podwire.agents.gossip.core.serf.rpc import RpcSession

EVENT = UserEventReceived("x" * 1000, b"")


class Monitor:
    """A session that sends a line for every event."""

    recent_lines = ()

    def __init__(self) -> None:
        self.out = b""

    def event(self, event: object) -> None:
        """Only lines matter here."""

    def log(self, level: str, text: str) -> None:
        self.out += text.encode()

    def handle_timer(self, *, now: float) -> None:
        """Nothing is waited for."""

    def data_to_send(self) -> bytes:
        data, self.out = self.out, b""
        return data


@pytest.mark.slow
async def test_a_monitor_that_does_not_read_misses_lines() -> None:
    """Like serf's; else the node would keep them all."""
    writers: list[asyncio.StreamWriter] = []
    server = RpcServer(
        lambda: cast("RpcSession", Monitor()),
        lambda: None,
        RoleEnv(Clock(time.monotonic, 0.0), random.Random(1)),
        lambda member: member.ip,
        clients=("127.0.0.1",),
    )

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        await server.serve(reader, writer)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        _, client = await asyncio.open_connection(*listener.sockets[0].getsockname())
        async with asyncio.timeout(60):
            while not server._sessions:
                await asyncio.sleep(0)
        # The kernel takes some megabytes.
        for _ in range(20_000):
            server.event(EVENT)
            server.flush()
        assert MAX_UNREAD < writers[0].transport.get_write_buffer_size() < MAX_UNREAD + 2000
        client.close()
        async with asyncio.timeout(60):
            while server._sessions:
                await asyncio.sleep(0.01)
