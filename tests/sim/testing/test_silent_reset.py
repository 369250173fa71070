"""A silent reset loses all later segments of a connection, and notifies neither end."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    Test = Callable[[podwire.Cluster, aiohttp.ClientSession, list[str]], Awaitable[None]]

pytestmark = pytest.mark.slow


def run(test: Test, node: str = "node-1") -> None:
    """Run a test whose client on node-0 has a pooled connection to the Service ``bank``."""
    seen: list[str] = []

    def application() -> web.Application:
        async def page(request: web.Request) -> web.Response:
            seen.append(request.path)
            return web.Response(text="ok")

        made = web.Application()
        made.router.add_get("/{name}", page)
        return made

    async def main() -> None:
        async with (
            podwire.Cluster(time="virtual", nodes=2) as cluster,
            cluster.serve(application, name="bank", port=80, node=node),
            cluster.session(node="node-0", timeout=aiohttp.ClientTimeout(total=3)) as http,
        ):
            await fetch(http, "first")
            await test(cluster, http, seen)

    podwire.run(main, time="virtual", seed=1)


async def fetch(http: aiohttp.ClientSession, name: str) -> None:
    assert await (await http.get(f"http://bank/{name}")).text() == "ok"


@pytest.mark.parametrize("node", ["node-0", "node-1"])
def test_a_pooled_connection_hangs_and_a_new_one_works(node: str) -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession, seen: list[str]) -> None:
        assert await cluster.reset("client", "service/bank", silent=True) == 1
        async with cluster.capture("client") as packets:
            with pytest.raises(TimeoutError):
                await fetch(http, "lost")
        assert len(packets) > 3  # the retransmissions
        await asyncio.sleep(5)
        assert await cluster.reset("bank") == 1  # the client's FIN was lost
        await fetch(http, "new")
        assert seen == ["/first", "/new"]

    run(test, node)


@pytest.mark.parametrize("is_silent", [False, True])
def test_a_connection_is_reset_while_its_last_ack_is_in_flight(is_silent: bool) -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession, seen: list[str]) -> None:
        await cluster.reset("client", "bank")
        async with cluster.impair("client", "bank", delay="200ms"):
            reader, writer = await cluster.network("client").open_connection("bank", 80)
            assert await cluster.reset("client", "bank", silent=is_silent) == 1
            writer.write(b"GET /lost HTTP/1.1\r\nHost: bank\r\n\r\n")
            with pytest.raises(TimeoutError if is_silent else ConnectionResetError):
                await asyncio.wait_for(reader.read(1), 3)
            writer.close()
        assert seen == ["/first"]

    run(test)


def test_a_connection_counts_once_and_can_still_be_reset_openly() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession, seen: list[str]) -> None:
        async with cluster.schedule([{"reset": ["client", "bank"], "silent": True}]):
            await asyncio.sleep(1)
        with pytest.raises(AssertionError, match=r"'silent reset of .* had no effect") as raised:
            await cluster.reset("client", "bank", silent=True)
        assert "have these connections" not in str(raised.value)
        assert await cluster.reset("client", "bank") == 1
        await asyncio.sleep(1)
        await fetch(http, "new")
        with pytest.raises(podwire.UsageError, match="silent"):
            await cluster.reset("client", silent="no")  # type: ignore[arg-type]

    run(test)


@pytest.mark.thorough("retransmissions")
@pytest.mark.parametrize(
    ("has_keepalive", "low_s", "high_s"),
    [
        pytest.param(True, 7, 9, id="keepalive"),
        pytest.param(False, 900, 1100, id="retransmissions"),
    ],
)
def test_tcp_gives_up_and_its_ports_can_be_reused(
    has_keepalive: bool, low_s: int, high_s: int
) -> None:
    connected, is_reset, done = asyncio.Event(), asyncio.Event(), asyncio.Event()
    waited_s: list[float] = []

    async def request(writer: asyncio.StreamWriter, reader: asyncio.StreamReader) -> None:
        writer.write(b"GET /raw HTTP/1.1\r\nHost: bank\r\n\r\n")
        await reader.readuntil(b"\r\n\r\nok")

    async def program() -> None:
        loop = asyncio.get_running_loop()
        reader, writer = await asyncio.open_connection("bank", 80, local_addr=("0.0.0.0", 5000))
        await request(writer, reader)
        connected.set()
        await is_reset.wait()
        began = loop.time()
        if has_keepalive:
            sock = writer.get_extra_info("socket")
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 5)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        with pytest.raises(TimeoutError):
            await (reader.read(1) if has_keepalive else request(writer, reader))
        waited_s.append(loop.time() - began)
        writer.close()
        reader, writer = await asyncio.open_connection("bank", 80, local_addr=("0.0.0.0", 5000))
        await request(writer, reader)
        writer.close()
        done.set()
        await asyncio.Event().wait()

    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession, seen: list[str]) -> None:
        async with cluster.serve(program, name="shop", node="node-0"), asyncio.timeout(2000):
            await connected.wait()
            assert await cluster.reset("shop", silent=True) == 1
            is_reset.set()
            await done.wait()
        assert low_s < waited_s[0] < high_s
        assert seen == ["/first", "/raw", "/raw"]

    run(test)


def test_a_peer_without_a_listed_socket_receives_nothing() -> None:
    """A node that hangs lists no sockets, so the client's end drops both directions."""

    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession, seen: list[str]) -> None:
        async with cluster.hang("node-1", may_miss=True):
            assert await cluster.reset("client", silent=True) == 1
        with pytest.raises(TimeoutError):
            await fetch(http, "lost")
        await fetch(http, "new")
        assert seen == ["/first", "/new"]

    run(test)
