"""With processes and with ``SyncCluster``, a fault fails its block only if it has no effect."""

from __future__ import annotations

import asyncio

import pytest

import podwire

pytestmark = pytest.mark.e2e


async def greet() -> None:
    def respond(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    await (await asyncio.start_server(respond, port=80)).serve_forever()


def test_only_the_misplaced_faults_fail() -> None:
    with (
        podwire.SyncCluster(nodes=3) as cluster,
        cluster.serve(greet, name="shop", port=80, node="node-0"),
        cluster.serve(greet, name="bank", port=80, node="node-1"),
        cluster.serve(greet, name="spare", port=80, node="node-2"),
    ):
        address = cluster.get("pod/bank")["status"]["podIP"]

        def request(timeout_s: int) -> int:
            return cluster.exec("shop", "curl", "-sm", str(timeout_s), address).exit_code

        for block in (
            cluster.cut("node-0", "node-2"),
            cluster.impair("shop", "bank", mtu=1400),
            cluster.hang("spare"),
            cluster.hang("node-2"),
            cluster.crash("dns"),
        ):
            with pytest.raises(AssertionError, match="shop on node-0 → pod default/bank"), block:
                assert request(30) == 0
        for block in (cluster.hang("bank"), cluster.hang("node-1"), cluster.cut("shop", "bank")):
            with block:
                assert request(1) != 0
