"""As on Linux, a socket that is bound to 127.0.0.1 connects only to addresses of its own pod."""

from __future__ import annotations

import asyncio
import errno
import socket

from podwire import Cluster
from podwire.testing.simulation.simulation import Simulation


def outcome(host: str) -> int | None:
    try:
        socket.create_connection((host or socket.gethostname(), 80), 2, ("127.0.0.1", 0)).close()
    except OSError as error:
        return error.errno
    return 0


def test_another_host_is_invalid() -> None:
    async def check() -> None:
        async with Cluster(nodes=1, dns=False, time="virtual") as cluster:
            assert await cluster.call(asyncio.to_thread, outcome, "192.0.2.1") == errno.EINVAL
            for own in ("", "127.0.0.1"):
                assert await cluster.call(asyncio.to_thread, outcome, own) == errno.ECONNREFUSED

    with Simulation(0) as simulation:
        simulation.run(check())
