"""The transports of users' code behave alike inside a node's process and outside of it."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from podwire.emulator.base.errors import PeerError
from podwire.emulator.net.aio import socket_server
from podwire.emulator.net.aio.bridge_transport import bridged
from podwire.emulator.net.aio.remote_link import Link
from podwire.emulator.net.aio.socket_options import SocketOptions
from podwire.emulator.net.stack.sock.tcp_state import State
from tests.support.waiting import until
from tests.unit.emulator.net.aio.test_stack_network import B, Host, Wire, a, b, wire

__all__ = ["a", "b", "wire"]

# More than all buffers between two programs hold.
DATA = bytes(range(256)) * 12_000


class Peer(asyncio.Protocol):
    transport: Any = None

    def __init__(self) -> None:
        self.received = bytearray()
        self.has_eof = False
        self.lost = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received += data

    def eof_received(self) -> bool:
        self.has_eof = True
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost.set_result(exc)


def network_of(host: Host) -> Any:
    return bridged(host.stack) if host.network is host.stack else host.network


@pytest.fixture
async def peers(a: Host, b: Host):
    client, server = Peer(), Peer()
    listener = await network_of(b).create_server(lambda: server, B, 80)
    await network_of(a).create_connection(lambda: client, B, 80)
    await until(lambda: server.transport is not None)
    listener.close()
    yield client, server
    for each in (client, server):
        each.transport.abort()
        await each.lost


async def test_a_write_to_a_closed_peer_fails(peers) -> None:
    client, server = peers
    server.transport.close()
    await until(lambda: client.has_eof)
    client.transport.write(b"late")
    assert isinstance(await client.lost, BrokenPipeError)


async def test_close_waits_until_the_write_buffer_is_sent(peers, a: Host) -> None:
    client, server = peers
    server.transport.pause_reading()
    client.transport.write(DATA)
    client.transport.close()
    await until(lambda: a.sockets.tcp_connections()[0].snd.window < a.mtu)
    assert not client.lost.done()
    server.transport.resume_reading()
    assert await client.lost is None
    await until(lambda: server.has_eof)
    assert server.received == DATA


async def test_a_write_after_close_is_sent_only_while_the_close_waits(peers) -> None:
    client, server = peers
    server.transport.pause_reading()
    client.transport.write(DATA)
    client.transport.close()
    client.transport.write(b"in time")
    server.transport.resume_reading()
    assert await client.lost is None
    client.transport.write(b"too late")
    await until(lambda: server.has_eof)
    assert server.received == DATA + b"in time"


async def test_a_reset_during_a_close_does_not_resume_writing(peers, a: Host) -> None:
    client, server = peers
    resumed = []
    client.resume_writing = lambda: resumed.append(True)
    server.transport.pause_reading()
    client.transport.write(DATA)
    client.transport.close()
    await until(lambda: a.sockets.tcp_connections()[0].snd.window < a.mtu)
    server.transport.abort()
    assert isinstance(await client.lost, ConnectionResetError)
    assert not resumed


async def test_a_close_in_the_background_loses_no_data(peers) -> None:
    client, server = peers
    server.transport.pause_reading()
    client.transport.write(DATA)
    client.transport.close()
    client.transport.close_in_background()
    assert await client.lost is None
    server.transport.resume_reading()
    await until(lambda: server.has_eof)
    assert server.received == DATA


async def test_a_user_timeout_overtakes_unsent_data_and_ends_a_close(peers, wire: Wire) -> None:
    client, _ = peers
    wire.filter = lambda packet: False
    client.transport.write(DATA)
    client.transport.set_options(SocketOptions(user_timeout_s=0.01))
    client.transport.close()
    assert isinstance(await client.lost, TimeoutError)


async def test_a_lingering_close_waits_for_the_peer(peers, wire: Wire, a: Host) -> None:
    client, _ = peers
    wire.filter = lambda packet: False
    client.transport.set_options(SocketOptions(linger=True, linger_s=600))
    client.transport.close()
    await until(lambda: a.live() == [State.FIN_WAIT_1])
    wire.filter = lambda packet: True
    assert await client.lost is None
    assert a.live() == [State.FIN_WAIT_2]


@pytest.mark.parametrize("wire", ["outside"], indirect=True)
async def test_a_container_exit_does_not_reset_a_lingering_close(wire, a, b, monkeypatch) -> None:
    serve, tasks = socket_server.SocketServer.serve, []

    async def serve_in_container(*args) -> None:
        tasks.append(asyncio.create_task(serve(*args)))
        await asyncio.wait(tasks)

    monkeypatch.setattr(socket_server.SocketServer, "serve", serve_in_container)
    listener = await b.stack.create_server(asyncio.Protocol, B, 80)
    transport, client = await a.network.create_connection(Peer, B, 80)
    wire.filter = lambda packet: False
    transport.set_options(SocketOptions(linger=True, linger_s=600))
    transport.close()
    await until(lambda: a.live() == [State.FIN_WAIT_1])
    tasks[0].cancel()
    await client.lost
    assert a.live() == [State.FIN_WAIT_1]
    listener.close()


def test_invalid_options_are_rejected() -> None:
    valid = SocketOptions(nagle=True)._asdict()
    assert SocketOptions.from_wire(valid) == SocketOptions(nagle=True)
    changes = ({"send_buffer": -1}, {"linger_s": "1"}, {"unknown": 1})
    for fields in ([], {"nagle": True}, *(valid | change for change in changes)):
        with pytest.raises(PeerError, match="invalid socket options"):
            SocketOptions.from_wire(fields)


async def test_a_link_that_ends_before_its_request_logs_nothing() -> None:
    loop, logged = asyncio.get_running_loop(), []
    previous = loop.get_exception_handler()
    loop.set_exception_handler(lambda _, context: logged.append(context["message"]))
    Link().connection_lost(None)
    loop.set_exception_handler(previous)
    assert not logged
