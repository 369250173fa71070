"""NodePorts' sockets on the host."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import socket
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.agents.node.boundary import node_ports
from podwire.agents.node.boundary.early_ports import EarlyPorts
from podwire.agents.node.boundary.node_ports import NodePorts
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.emulator.net.aio.relay import dial_in_task
from tests.support.waiting import DEADLINE_S, until

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from podwire.emulator.net.aio.stack import StackNetwork

HOST = "127.0.0.1"


def free_port() -> int:
    with socket.socket() as found:
        found.bind((HOST, 0))
        port: int = found.getsockname()[1]
        return port


class Silent:
    """A network whose connections stay silent, or do not even open."""

    def __init__(self, *, opens: bool = True) -> None:
        self.far_ends: list[socket.socket] = []
        self.asked = 0
        self._opens = opens

    def close(self) -> None:
        for end in self.far_ends:
            end.close()

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def start_connection(self, remote: object, *more: Any) -> Callable[[], object]:
        return dial_in_task(self._connect, *more)

    async def _connect(
        self, factory: Callable[[], asyncio.Protocol]
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        self.asked += 1
        if not self._opens:
            await self.loop.create_future()
        ours, theirs = socket.socketpair()
        self.far_ends.append(theirs)
        return await self.loop.create_connection(factory, sock=ours)


def ports_of(network: Silent, early: EarlyPorts | None = None) -> NodePorts:
    return NodePorts(
        cast("StackNetwork", network),
        node_ip="10.0.0.1",
        host=HOST,
        log=logging.getLogger("node"),
        early=early,
    )


@pytest.mark.parametrize("opens", [True, False])
async def test_connections_close_with_the_node_without_log_messages(
    caplog: pytest.LogCaptureFixture, opens: bool
) -> None:
    port = free_port()
    with contextlib.closing(Silent(opens=opens)) as network:
        ports = ports_of(network)
        ports.set_ports([("tcp", port)])
        running = asyncio.create_task(ports.run())
        # No probe: whether a closed socket's owner is known depends on the kernel.
        reader, writer = await until(lambda: connect(port), "the port is open")
        await until(lambda: network.asked == 1, "it is passed on")
        running.cancel()
        with contextlib.suppress(ConnectionResetError):
            async with asyncio.timeout(DEADLINE_S):
                assert await reader.read() == b""
        writer.close()
        await until(only_this_task_is_left)
    assert [each.getMessage() for each in caplog.records if each.levelno > logging.INFO] == []


async def test_a_port_that_was_taken_is_opened_later(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(node_ports, "RETRY_S", 0.001)
    network = Silent()
    ports = ports_of(network)
    with socket.create_server((HOST, 0)) as other:
        port = other.getsockname()[1]
        ports.set_ports([("tcp", port)])
        running = asyncio.create_task(ports.run())
        await until(lambda: len(caplog.records) == 1, "it says so")
        await asyncio.sleep(0.01)
    await until(lambda: is_open(port), "the port is open")
    assert [f"nodePort {port}/tcp" in each.getMessage() for each in caplog.records] == [True]
    running.cancel()
    await until(only_this_task_is_left)
    network.close()


async def test_clients_wait_for_a_port_of_the_last_start(tmp_path: Path) -> None:
    port, log = free_port(), logging.getLogger("node")
    first = EarlyPorts(tmp_path, HOST, log, PeerUidCheck(log))
    first.keep([port, gone := free_port()])
    again = EarlyPorts(tmp_path, HOST, log, PeerUidCheck(log))
    reader, writer = await asyncio.open_connection(HOST, port)
    assert is_open(gone)
    again.keep([port])
    assert not is_open(gone)
    with contextlib.closing(Silent()) as network:
        ports = ports_of(network, again)
        ports.set_ports([("tcp", port)])
        running = asyncio.create_task(ports.run())
        await until(lambda: network.far_ends, "the client is served")
        network.far_ends[0].send(b"late")
        async with asyncio.timeout(DEADLINE_S):
            assert await reader.read(4) == b"late"
        writer.close()
        running.cancel()
        await until(only_this_task_is_left)


def only_this_task_is_left() -> bool:
    return len(asyncio.all_tasks()) == 1


async def connect(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter] | None:
    try:
        return await asyncio.open_connection(HOST, port)
    except ConnectionRefusedError:
        return None


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((HOST, port)) == 0


async def test_a_privileged_port_is_opened_at_a_higher_number(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listen = PeerUidCheck.listen

    def for_users(guard: PeerUidCheck, host: str, port: int, what: str) -> socket.socket:
        if port < 1024:
            raise PermissionError(errno.EACCES, "Permission denied")
        return listen(guard, host, port, what)

    monkeypatch.setattr(PeerUidCheck, "listen", for_users)
    monkeypatch.setattr(node_ports, "UNPRIVILEGED_OFFSET", (moved := free_port()) - 80)
    network = Silent()
    ports = ports_of(network)
    running = asyncio.create_task(ports.run())
    try:
        ports.set_ports([("tcp", 80)])
        await until(lambda: ports.real_port("tcp", 80) == moved, "port 80 is open elsewhere")
        _, writer = await asyncio.open_connection(HOST, moved)
        await until(lambda: network.asked == 1, "the node is asked")
        writer.close()
        ports.set_ports([])
        await until(lambda: ports.real_port("tcp", 80) == 0, "it is closed")
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        network.close()
