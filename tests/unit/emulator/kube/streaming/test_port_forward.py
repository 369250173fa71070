"""port-forward over SPDY."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.kube.streaming import port_forward
from podwire.emulator.kube.streaming.port_forward import (
    MAX_CONNECTIONS,
    MAX_WAITING_FRAMES,
    ForwardedConnection,
    ForwardingSession,
)
from tests.support.spdy_client import SpdyClient
from tests.support.waiting import DEADLINE_S, until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


class Session:
    """A client, and a pod that echoes on port 7, never reads on port 9, and has no other."""

    def __init__(self) -> None:
        self.client = SpdyClient()
        self.wire: asyncio.Queue[bytes] = asyncio.Queue()
        self.forwarding = 0
        self.stalled = asyncio.Event()
        self.task = asyncio.create_task(
            ForwardingSession(self._forward, self._send).run(self.wire.get)
        )

    async def _send(self, data: bytes) -> None:
        self.client.receive(data)

    async def _forward(self, connection: ForwardedConnection) -> str:
        self.forwarding += 1
        try:
            if connection.port == "9":
                await self.stalled.wait()
            elif connection.port != "7":
                return f"port {connection.port} is closed"
            else:
                while data := await connection.receive():
                    await connection.send(data)
                await connection.send(b"<end>")
            return ""
        finally:
            self.forwarding -= 1

    def connect(self, number: int, port: int) -> tuple[int, int]:
        """Open a connection, and return its error and data streams."""
        error, data = 4 * number + 1, 4 * number + 3
        for stream, kind in ((error, "error"), (data, "data")):
            headers = {"streamType": kind, "port": str(port), "requestID": str(number)}
            self.wire.put_nowait(self.client.open(stream, **headers))
        return error, data


@pytest.fixture
async def session() -> AsyncIterator[Session]:
    made = Session()
    yield made
    made.wire.put_nowait(b"")
    await asyncio.wait_for(made.task, DEADLINE_S)
    assert made.forwarding == 0, "a client's connections end with its session"


async def test_connections_are_separate_and_can_be_half_closed(session: Session) -> None:
    client = session.client
    (error, first), (_, second), (refused, unused) = (
        session.connect(number, port) for number, port in enumerate((7, 7, 8))
    )
    session.wire.put_nowait(client.send(first, b"a") + client.send(second, b"b"))
    session.wire.put_nowait(client.send(error, b"ignored", end=True))
    session.wire.put_nowait(client.send(first, b"c", end=True))
    await until(lambda: first in client.ended and unused in client.ended)
    assert sorted(client.ended) == [error, first, refused, unused]
    assert [client.data[each] for each in (first, second, error, refused)] == [
        b"ac<end>", b"b", b"", b"port 8 is closed",
    ]  # fmt: skip


async def test_a_reset_ends_a_connection_that_the_pod_keeps_open(session: Session) -> None:
    error, data = session.connect(0, 9)
    await until(lambda: session.forwarding)
    session.wire.put_nowait(session.client.reset(data))
    await until(lambda: error in session.client.ended)
    assert (session.forwarding, session.client.data[error]) == (0, b"")


async def test_a_pod_that_does_not_read_slows_the_client_until_it_closes(session: Session) -> None:
    _, data = session.connect(0, 9)
    for _ in range(MAX_WAITING_FRAMES + 11):
        session.wire.put_nowait(session.client.send(data, b"x"))
    await until(lambda: session.forwarding)
    assert session.wire.qsize() == 10
    session.stalled.set()
    await until(session.wire.empty)


async def test_the_limit_counts_only_open_connections(session: Session) -> None:
    client = session.client
    streams = [session.connect(number, 7) for number in range(MAX_CONNECTIONS + 1)]
    await until(lambda: client.ended and session.forwarding == MAX_CONNECTIONS)
    assert client.ended == [*streams[-1]]
    assert client.data[streams[-1][0]] == b"more than 256 concurrent connections"
    session.wire.put_nowait(client.send(streams[0][1], b"", end=True))
    await until(lambda: streams[0][1] in client.ended)
    session.connect(MAX_CONNECTIONS + 1, 7)
    await until(lambda: session.forwarding == MAX_CONNECTIONS)


@pytest.mark.parametrize("violation", ["garbage", "unpaired streams", "a stream twice"])
async def test_a_violation_ends_the_session(
    session: Session, violation: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(port_forward, "MAX_INCOMPLETE", 2)
    session.connect(0, 7)
    await until(lambda: session.forwarding)
    if violation == "garbage":
        session.wire.put_nowait(b"\xff" * 8)
    elif violation == "a stream twice":
        session.connect(0, 7)
    else:
        for stream in (11, 13, 15):
            assert not session.task.done()
            session.wire.put_nowait(session.client.open(stream, streamtype="error"))
            await until(session.wire.empty)
    await asyncio.wait_for(session.task, DEADLINE_S)
