"""With processes and with ``SyncCluster``, a fault fails its block only if it has no effect."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

import podwire

pytestmark = pytest.mark.e2e


async def greet() -> None:
    def respond(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        writer.close()

    await (await asyncio.start_server(respond, port=80)).serve_forever()


async def request(address: str, timeout_s: float) -> bytes:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection(address, 80)
            with contextlib.closing(writer):
                return await reader.read()
    return b""


def test_only_the_misplaced_faults_fail() -> None:
    with (
        podwire.SyncCluster(nodes=3) as cluster,
        cluster.serve(greet, name="shop", port=80, node="node-0"),
        cluster.serve(greet, name="bank", port=80, node="node-1"),
        cluster.serve(greet, name="spare", port=80, node="node-2"),
    ):
        address = cluster.get("pod/bank")["status"]["podIP"]

        for block in (
            cluster.cut("node-0", "node-2"),
            cluster.impair("shop", "bank", mtu=1400),
            cluster.hang("spare"),
            cluster.hang("node-2"),
            cluster.crash("dns"),
        ):
            with pytest.raises(AssertionError, match="shop on node-0 → pod default/bank"), block:
                assert cluster.call(request, address, 30, pod="shop")
        for block in (cluster.hang("bank"), cluster.hang("node-1"), cluster.cut("shop", "bank")):
            with block:
                assert not cluster.call(request, address, 0.3, pod="shop")
