"""Peers that connect before they are configured, on real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import socket
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.core.config import SpeakerConfig, Timers
from podwire.agents.bird.core.messages.message import KEEPALIVE_MESSAGE, OPEN, Open, message
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.core.states import State
from podwire.agents.bird.daemon import BirdDaemon
from podwire.agents.bird.pending import MAX_EXTENSIONS
from podwire.agents.bird.transport import TcpConnection
from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.net.addr import parse_ip
from tests.support.bgp.bgp_speakers import bgp
from tests.support.loopback import OWN_PREFIX
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

OURS, THEIRS = f"{OWN_PREFIX}.7.1", f"{OWN_PREFIX}.7.2"
CONFIG = SpeakerConfig(parse_ip(OURS))


@contextlib.asynccontextmanager
async def daemon(
    patience_s: float, is_expected: Callable[[str], bool] = lambda host: False
) -> AsyncIterator[BirdDaemon]:
    """A speaker without peers."""
    speaker = Speaker(CONFIG, random.Random(1), now=asyncio.get_running_loop().time())
    log = logging.getLogger("podwire.bird")
    found = BirdDaemon(
        speaker, log, listen=listen_tcp(OURS, 0), patience_s=patience_s, is_expected=is_expected
    )
    started = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(found.run(started.set), name="bird")
        await started.wait()
        yield found
        task.cancel()


@contextlib.asynccontextmanager
async def connection(found: BirdDaemon) -> AsyncIterator[asyncio.StreamReader]:
    reader, writer = await asyncio.open_connection(OURS, found.port, local_addr=(THEIRS, 0))
    try:
        yield reader
    finally:
        writer.close()
        with contextlib.suppress(ConnectionResetError):
            await writer.wait_closed()


async def test_connections_at_the_second_port_are_accepted_too() -> None:
    async with asyncio.timeout(30), daemon(0.0) as found:
        found.configure(replace(CONFIG, bgp=(bgp("peer", THEIRS, passive=True),)))
        second = listen_tcp(OURS, 0)
        port = second.getsockname()[1]
        await found.listen_also(second)
        for wanted in (port, found.port):
            reader, writer = await asyncio.open_connection(OURS, wanted, local_addr=(THEIRS, 0))
            assert (await reader.readexactly(19))[18] == OPEN
            writer.close()
            await writer.wait_closed()
            while found.speaker.peers["peer"].connections.incoming is not None:
                await asyncio.sleep(0.01)
        await found.listen_also(None)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(OURS, port)


async def nothing(reader: asyncio.StreamReader) -> bool:
    """Wait until the connection closes; return True if nothing was received."""
    with contextlib.suppress(ConnectionResetError):
        return not await reader.read()
    return True


async def test_a_pending_connection_is_accepted_once_its_peer_is_configured() -> None:
    async with asyncio.timeout(30), daemon(60.0) as found, connection(found) as reader:
        while not found.pending:
            await asyncio.sleep(0.001)
        peer = bgp("early", THEIRS, passive=True)
        found.configure(replace(CONFIG, bgp=(peer,)))
        header = await reader.readexactly(19)
        assert header[18] == OPEN
        assert not found.pending


async def test_a_pending_connection_is_rejected_after_its_timeout() -> None:
    async with asyncio.timeout(30), daemon(0.05) as found, connection(found) as reader:
        assert await nothing(reader)
        assert not found.pending


async def test_an_expected_host_waits_longer_but_not_forever() -> None:
    asked = []

    def is_expected(host: str) -> bool:
        asked.append(host)
        return True

    async with (
        asyncio.timeout(30),
        daemon(0.001, is_expected) as found,
        connection(found) as reader,
    ):
        assert await nothing(reader)
    assert asked == [THEIRS] * MAX_EXTENSIONS


async def test_a_passive_peer_needs_two_writes_for_its_whole_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    writes, write = [], TcpConnection.write

    def record(tcp: TcpConnection, data: bytes) -> None:
        writes.append(data)
        write(tcp, data)

    monkeypatch.setattr(TcpConnection, "write", record)
    peer = bgp("peer", THEIRS, passive=True)
    opening = Open(peer.peer_as, 90, parse_ip(THEIRS))
    async with asyncio.timeout(30), daemon(0.0) as found:
        found.configure(replace(CONFIG, bgp=(peer,)))
        # It blocks, so the OPEN is there before the daemon accepts the connection.
        with socket.create_connection((OURS, found.port), source_address=(THEIRS, 0)) as sock:
            sock.sendall(message(OPEN, opening.body()))
            await until(lambda: bool(writes))
            assert writes[0].endswith(KEEPALIVE_MESSAGE)
            sock.sendall(KEEPALIVE_MESSAGE)
            await until(lambda: found.speaker.peers["peer"].session is not None and len(writes) > 1)
            assert not found.speaker.has_work
            assert len(writes) == 2


async def test_a_daemon_that_is_slower_than_its_retry_timer_dials_once() -> None:
    with socket.create_server((THEIRS, 0)) as server:
        timers = Timers(connect_retry_s=1e-9, first_delay_s=0.0)
        peer = bgp("peer", THEIRS, neighbor_port=server.getsockname()[1], timers=timers)
        async with asyncio.timeout(30), daemon(0.0) as found:
            found.configure(replace(CONFIG, bgp=(peer,)))
            ours = found.speaker.peers["peer"]
            first = ours.connections.outgoing
            await until(lambda: ours.state is State.OPEN_SENT)
            assert ours.connections.outgoing is first


async def test_without_patience_an_unknown_peer_is_rejected_immediately() -> None:
    async with asyncio.timeout(30), daemon(0.0) as found, connection(found) as reader:
        assert await nothing(reader)


async def test_a_pending_connection_that_closes_is_forgotten() -> None:
    async with asyncio.timeout(30), daemon(0.2) as found:
        async with connection(found):
            while not found.pending:
                await asyncio.sleep(0.001)
        while found.pending:
            await asyncio.sleep(0.001)


async def test_a_pending_connection_does_not_bypass_a_password() -> None:
    async with asyncio.timeout(30), daemon(60.0) as found, connection(found) as reader:
        while not found.pending:
            await asyncio.sleep(0.001)
        peer = bgp("early", THEIRS, passive=True, password="word")
        found.configure(replace(CONFIG, bgp=(peer,)))
        assert await nothing(reader)


async def test_the_emulated_network_does_not_bypass_a_password() -> None:
    async with asyncio.timeout(30), daemon(0.0) as found:
        found.configure(replace(CONFIG, bgp=(bgp("peer", THEIRS, passive=True, password="word"),)))
        unchecked = listen_tcp(OURS, 0)
        async with await found.loop.create_server(
            lambda: TcpConnection(found, None, is_emulated=True), sock=unchecked
        ):
            address = unchecked.getsockname()
            reader, writer = await asyncio.open_connection(*address, local_addr=(THEIRS, 0))
            with contextlib.closing(writer):
                assert await nothing(reader)
