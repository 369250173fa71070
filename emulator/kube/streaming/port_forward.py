"""port-forward over SPDY: many TCP connections in one session.

For each connection, the client opens two streams with the same ``requestid``: one with the
``streamtype`` data, and one with error, on which the server reports a failure.  Go's SPDY library
has no flow control for single streams, so a pod that does not read stalls the whole session, as it
does upstream.

Source: k8s.io/kubelet/pkg/cri/streaming/portforward.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.streaming.spdy import (
    DataReceived,
    SpdyError,
    SpdyServer,
    StreamOpened,
    StreamReset,
)
from podwire.emulator.kube.streaming.upgrade import negotiate, upgraded

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    from podwire.emulator.kube.streaming.spdy import Event

    # Forwards one connection until it ends; returns the reason for a failure, or "".
    Forward = Callable[["ForwardedConnection"], Awaitable[str]]
    Send = Callable[[bytes], Awaitable[None]]

PROTOCOL: Final = "portforward.k8s.io"
READ_BYTES: Final = 64 * 1024
# Concurrent connections of one client; each costs a task and a connection to the pod.
MAX_CONNECTIONS: Final = 256
# Connections of which only one stream is open; a client opens the second one immediately.
MAX_INCOMPLETE: Final = 4096
# Frames (at most 32 KiB from kubectl) that wait for one pod; then the whole session waits.
MAX_WAITING_FRAMES: Final = 32


class ForwardedConnection:
    """One TCP connection of the client; ``port`` is the unchecked text that it asked for."""

    def __init__(self, session: ForwardingSession) -> None:
        self._session = session
        self._frames: asyncio.Queue[bytes] = asyncio.Queue(MAX_WAITING_FRAMES)
        self.data_stream = self.error_stream = 0
        self.port = ""
        # Set when the client has reset the connection or the forwarding has ended.
        self.ended = asyncio.Event()

    async def receive(self) -> bytes:
        """Return the client's next bytes, or ``b""`` for its end of file."""
        return await self._frames.get()

    async def send(self, data: bytes) -> None:
        """Send bytes to the client, and wait while it does not read."""
        await self._session.send(self.data_stream, data)

    async def put(self, data: bytes) -> None:
        """Queue what ``receive`` returns; ignored once the connection has ended."""
        if not self.ended.is_set():
            await self._frames.put(data)

    def end(self) -> None:
        """End the connection, which also releases a caller of ``put``."""
        self.ended.set()
        while not self._frames.empty():
            self._frames.get_nowait()


class ForwardingSession:
    """Serves one client: calls ``forward`` in a task for each of its connections."""

    def __init__(self, forward: Forward, send: Send) -> None:
        self._forward = forward
        self._send = send
        self._spdy = SpdyServer()
        self._sending = asyncio.Lock()
        # By request ID.
        self._incomplete: dict[str, ForwardedConnection] = {}
        # By the ID of the data stream.
        self._open: dict[int, ForwardedConnection] = {}

    async def run(self, receive: Callable[[], Awaitable[bytes]]) -> None:
        """Serve until ``receive`` returns ``b""`` or the client violates the protocol."""
        try:
            async with asyncio.TaskGroup() as group:
                while data := await receive():
                    for event in self._spdy.receive_data(data):
                        await self._handle(event, group)
                    await self._flush()
                raise ConnectionResetError("the client has disconnected")
        except* OSError, SpdyError:
            pass  # the group has cancelled the tasks of all connections

    async def send(self, stream: int, data: bytes) -> None:
        """Send bytes on a stream."""
        self._spdy.send(stream, data)
        await self._flush()

    async def _handle(self, event: Event, group: asyncio.TaskGroup) -> None:
        match event:
            case StreamOpened(stream, headers):
                connection = self._pair(stream, headers)
                if connection is not None:
                    self._start(connection, group)
            case DataReceived(stream, data, ended) if stream in self._open:
                connection = self._open[stream]
                if data:
                    await connection.put(data)
                if ended:
                    await connection.put(b"")
            case StreamReset(stream) if stream in self._open:
                self._open[stream].end()

    def _pair(self, stream: int, headers: dict[str, str]) -> ForwardedConnection | None:
        """Add a stream to its connection; return the connection once it has both streams."""
        request = headers.get("requestid", str(stream))
        connection = self._incomplete.pop(request, None) or ForwardedConnection(self)
        if headers.get("streamtype") == "error":
            connection.error_stream = stream
        else:
            connection.data_stream, connection.port = stream, headers.get("port", "")
        if connection.error_stream and connection.data_stream:
            return connection
        if len(self._incomplete) >= MAX_INCOMPLETE:
            raise SpdyError(f"more than {MAX_INCOMPLETE} connections with only one stream")
        self._incomplete[request] = connection
        return None

    def _start(self, connection: ForwardedConnection, group: asyncio.TaskGroup) -> None:
        if len(self._open) >= MAX_CONNECTIONS:
            self._close(connection, f"more than {MAX_CONNECTIONS} concurrent connections")
            return
        if connection.data_stream in self._open:
            raise SpdyError(f"stream {connection.data_stream} was opened twice")
        self._open[connection.data_stream] = connection
        group.create_task(self._serve(connection), name="forward.connection")

    async def _serve(self, connection: ForwardedConnection) -> None:
        """Forward a connection until it ends or the client resets it."""

        async def forward() -> str:
            try:
                return await self._forward(connection)
            finally:
                connection.end()

        async with asyncio.TaskGroup() as group:
            forwarding = group.create_task(forward(), name="forward.data")
            await connection.ended.wait()
            forwarding.cancel()
        del self._open[connection.data_stream]
        self._close(connection, "" if forwarding.cancelled() else forwarding.result())
        await self._flush()

    def _close(self, connection: ForwardedConnection, failure: str) -> None:
        self._spdy.send(connection.error_stream, failure.encode(), end=True)
        self._spdy.send(connection.data_stream, b"", end=True)

    async def _flush(self) -> None:
        async with self._sending:
            data = self._spdy.data_to_send()
            if data:
                await self._send(data)


async def serve_spdy(request: web.BaseRequest, forward: Forward) -> web.StreamResponse:
    """Upgrade a request to SPDY and serve its client; raises StatusError before the upgrade."""
    async with upgraded(request, negotiate(request, (PROTOCOL,))) as (reader, writer):

        async def send(data: bytes) -> None:
            writer.write(data)
            await writer.drain()

        await ForwardingSession(forward, send).run(lambda: reader.read(READ_BYTES))
    raise AssertionError("the connection is no longer HTTP")
