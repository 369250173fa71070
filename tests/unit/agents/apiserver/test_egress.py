"""The real API server's egress proxy, in front of servers that the tests run on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import logging
import re
import socket
import stat
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.agents.apiserver.upstream import egress
from podwire.agents.apiserver.upstream.egress import EgressProxy, EgressSockets
from podwire.agents.kubelet.api.server import server_context
from podwire.cluster.state.authority import Authority
from tests.support.apiserver.routed_objects import RoutedObjects
from tests.support.waiting import DEADLINE_S, until

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator

    from podwire.emulator.net.aio.relay import Stream

OK = b"HTTP/1.1 200 OK\r\n\r\n"


class World:
    def __init__(self, directory: Path, stack: contextlib.AsyncExitStack) -> None:
        self._stack = stack
        self.objects = RoutedObjects()
        self.sockets = EgressSockets.in_directory(directory)
        self.authority = Authority(directory / "pki", datetime.datetime.now(datetime.UTC))
        ca, log = str(self.authority.ca.cert), logging.getLogger("test")
        proxy = EgressProxy(cast("Any", self.objects), "secret", ca, log)
        self.task = asyncio.create_task(proxy.run(self.sockets))
        self.accepted: asyncio.Queue[Stream] = asyncio.Queue()

    async def listen(self, tls: ssl.SSLContext | None = None) -> int:
        """Start a server whose connections are put into ``accepted``, and return its port."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._stack.callback(writer.close)  # also keeps the writer from being collected
            self._stack.callback(writer.transport.abort)
            self.accepted.put_nowait((reader, writer))

        server = await asyncio.start_server(accept, "127.0.0.1", 0, ssl=tls)
        self._stack.callback(server.close)
        return int(server.sockets[0].getsockname()[1])

    async def start_kubelet(self) -> None:
        pair = self.authority.issue("kubelet", "system:node", names=["127.0.0.1"])
        port = await self.listen(server_context(str(pair.cert), str(pair.key)))
        self.objects.add_node("node-1", "172.17.4.202", ("127.0.0.1", port))

    async def connect(self, path: Path, target: str) -> Stream:
        reader, writer = await asyncio.open_unix_connection(path)
        self._stack.callback(writer.close)
        writer.write(f"CONNECT {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
        return reader, writer


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with contextlib.AsyncExitStack() as stack:
        # pytest's directories may be too long for a socket.
        made = World(Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))), stack)
        await until(made.sockets.controlplane.exists)
        yield made
        made.task.cancel()
        await asyncio.wait([made.task], timeout=DEADLINE_S)
    await asyncio.sleep(0.01)  # TLS connections close in several steps


async def test_a_half_close_is_passed_on_and_loopback_needs_no_objects(world: World) -> None:
    world.objects.synced.clear()
    port = await world.listen()
    reader, writer = await world.connect(world.sockets.controlplane, f"127.0.0.1:{port}")
    assert await reader.readexactly(len(OK)) == OK
    writer.write(b"request")
    writer.write_eof()
    far_reader, far_writer = await world.accepted.get()
    assert await far_reader.read() == b"request"
    far_writer.write(b"response")
    far_writer.close()
    assert await reader.read() == b"response"


async def test_a_pod_is_reached_through_its_kubelet_as_soon_as_it_is_known(world: World) -> None:
    await world.start_kubelet()
    reader, writer = await world.connect(world.sockets.cluster, "10.2.1.6:80")
    await until(lambda: not world.objects.changed.is_set())
    world.objects.add_pod("new", "node-1", "10.2.1.6")
    kubelet_reader, kubelet_writer = await world.accepted.get()
    head = await kubelet_reader.readuntil(b"\r\n\r\n")
    assert head.startswith(b"GET /tunnel/10.2.1.6/80 HTTP/1.1\r\n")
    assert b"Authorization: Bearer secret\r\n" in head
    kubelet_writer.write(b"HTTP/1.1 101 Switching Protocols\r\n\r\ngreeting")
    assert await reader.readuntil(b"greeting") == OK + b"greeting"
    writer.write(b"last words")
    writer.close()
    assert await kubelet_reader.read() == b"last words"


async def test_the_status_line_has_the_reason(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def failure(reader: asyncio.StreamReader) -> str:
        status_line, *headers = (await reader.read()).decode().split("\r\n")
        assert headers == ["Content-Length: 0", "", ""]
        return status_line.removeprefix("HTTP/1.1 ")

    await world.start_kubelet()
    reader, _ = await world.connect(world.sockets.cluster, "10.2.1.5:81")
    _, kubelet = await world.accepted.get()
    kubelet.write(b"HTTP/1.1 503 Unavailable\r\n\r\nit is\r\nclosed")
    assert await failure(reader) == "503 through the kubelet of node-1: it is  closed"

    with socket.socket() as bound:  # and not listening
        bound.bind(("127.0.0.1", 0))
        target = f"127.0.0.1:{bound.getsockname()[1]}"
        reader, _ = await world.connect(world.sockets.controlplane, target)
        assert await failure(reader) == f"503 dial tcp {target}: connection refused"

    monkeypatch.setattr(egress, "CATCH_UP_S", 0.01)
    reader, _ = await world.connect(world.sockets.cluster, "10.3.0.8:443")
    assert await failure(reader) == '503 no endpoints available for service "idle"'
    reader, _ = await world.connect(world.sockets.cluster, "no-port")
    assert (await failure(reader)).startswith("400 expected CONNECT HOST:PORT")

    monkeypatch.setattr(egress, "CONNECT_TIMEOUT_S", 0.2)
    silent = await world.listen()
    world.objects.add_node("node-1", "172.17.4.202", ("127.0.0.1", silent))
    reader, _ = await world.connect(world.sockets.cluster, "10.2.1.5:80")
    assert re.fullmatch("504 .*: i/o timeout", await failure(reader))


async def test_connections_are_private_limited_and_end_with_the_proxy(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert [stat.S_IMODE(path.stat().st_mode) for path in world.sockets] == [0o600, 0o600]
    monkeypatch.setattr(egress, "MAX_CONNECTIONS", 1)
    target = f"127.0.0.1:{await world.listen()}"
    first, _ = await world.connect(world.sockets.controlplane, target)
    assert await first.readexactly(len(OK)) == OK
    second, _ = await world.connect(world.sockets.controlplane, target)
    assert (await second.read()).startswith(b"HTTP/1.1 503 the API server already has 1 ")
    far_reader, _ = await world.accepted.get()
    world.task.cancel()
    assert await first.read() == await far_reader.read() == b""
    await until(lambda: not any(path.exists() for path in world.sockets))
