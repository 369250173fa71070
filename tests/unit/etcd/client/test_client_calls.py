"""Calls to which a server does not respond."""

from __future__ import annotations

import asyncio
import time

import pytest

from podwire.etcd.client import Code, EtcdClient, EtcdError
from podwire.etcd.core.http2.connection import Http2Connection


class Silent(asyncio.Protocol):
    """An HTTP/2 server that responds to no call."""

    def __init__(self) -> None:
        self._h2 = Http2Connection(client=False)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._h2.receive_data(data, now=0.0)
        self._transport.write(self._h2.data_to_send())


@pytest.mark.slow
async def test_each_call_fails_when_its_own_time_is_over() -> None:
    server = await asyncio.get_running_loop().create_server(Silent, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]

    async def call(after_s: float) -> float:
        await asyncio.sleep(after_s)
        began_s = time.monotonic()
        with pytest.raises(EtcdError, match=r"^etcd: no response within 0\.3 s \(") as failed:
            await client.put(b"a", b"b")
        assert failed.value.code is Code.DEADLINE_EXCEEDED
        return time.monotonic() - began_s

    async with server, EtcdClient([f"127.0.0.1:{port}"], timeout_s=0.3) as client:
        # The first connects, the others find a connection.
        await call(0)
        took_s = await asyncio.gather(call(0), call(0), call(0.2))
    assert min(took_s) >= 0.29, "none is ended with another"
