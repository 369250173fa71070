"""When a waiting client pings a silent server."""

from __future__ import annotations

import asyncio

import pytest

from podwire.emulator.net.sim.loop import SimLoop
from podwire.etcd.client.transport import (
    ONE_ENDPOINT,
    SEVERAL_ENDPOINTS,
    ClientConnection,
    Keepalive,
)

SETTINGS = bytes.fromhex("000000040000000000")
PING, PONG = bytes.fromhex("000008060000000000"), bytes.fromhex("000008060100000000")


class Server(asyncio.Transport):
    """Answers two pings."""

    def __init__(self, host: str, connection: ClientConnection) -> None:
        super().__init__({"peername": (host, 2379)})
        self.connection, self.pings, self.is_dropped = connection, 0, False

    def write(self, data: bytes) -> None:
        _, is_ping, rest = data.partition(PING)
        self.pings += bool(is_ping)
        if is_ping and self.pings <= 2:
            asyncio.get_running_loop().call_soon(self.connection.data_received, PONG + rest[:8])

    def abort(self) -> None:
        self.is_dropped = True


@pytest.mark.parametrize(
    ("host", "keepalive", "pings"),
    [
        ("10.0.0.1", ONE_ENDPOINT, 3),
        ("127.0.0.1", SEVERAL_ENDPOINTS, 3),
        ("127.0.0.1", ONE_ENDPOINT, 0),
    ],
)
def test_unresponsive_servers_are_dropped_except_a_single_local_one(
    host: str, keepalive: Keepalive, pings: int
) -> None:
    async def wait() -> Server:
        connection = ClientConnection(f"{host}:2379", asyncio.get_running_loop(), keepalive)
        connection.connection_made(server := Server(host, connection))
        connection.data_received(SETTINGS)
        await connection.open("/etcdserverpb.Watch/Watch", ())
        await asyncio.sleep(70)
        return server

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        server = runner.run(wait())
    assert (server.pings, server.is_dropped) == (pings, pings > 0)
