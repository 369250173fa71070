"""The server side of a client's gRPC connection.  Each call is handled by a task."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final

from google.protobuf.message import DecodeError

from podwire.etcd.core import grpc
from podwire.etcd.core.errors import TOO_MANY_REQUESTS, Code, EtcdError
from podwire.etcd.core.http2 import connection as h2
from podwire.etcd.core.http2.frames import ErrorCode

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

# Above etcd's recommended maximum of 10 MiB, so that etcd applies its own limit.
MAX_REQUEST_BYTES: Final = 16 * 1024 * 1024
# Unhandled requests, and unread responses, of a connection; as in the embedded etcd.
MAX_BACKLOG_BYTES: Final = 64 * 1024 * 1024
# Unsent bytes at which a call's next response waits.
MAX_UNSENT_BYTES: Final = 1024 * 1024
READ_BYTES: Final = 256 * 1024


class Call:
    """One call of any kind."""

    def __init__(self, connection: Connection, stream_id: int, headers: dict[bytes, bytes]) -> None:
        self.headers = headers
        self.path = headers.get(b":path", b"").decode("latin-1")
        self._connection = connection
        self._id = stream_id
        self._reader = grpc.MessageReader(MAX_REQUEST_BYTES, headers.get(b"grpc-encoding", b""))
        self._requests: deque[bytes] = deque()
        self._is_half_closed = self._has_responded = False
        self._received = asyncio.Event()
        self.drained = asyncio.Event()
        # Bytes that have arrived and were not yet returned by ``receive``.
        self.held = 0

    def feed(self, data: bytes, *, is_last: bool) -> None:
        """Add bytes from the client; raises EtcdError for an invalid message."""
        before = self._reader.held
        messages = self._reader.feed(data) if data else []
        self._hold(self._reader.held - before + sum(grpc.PREFIX_BYTES + len(m) for m in messages))
        self._requests += messages
        self._is_half_closed = is_last
        self._received.set()

    def _hold(self, size: int) -> None:
        self.held += size
        self._connection.held += size

    @property
    def has_no_more(self) -> bool:
        """Whether ``receive`` has returned the client's last message."""
        return self._is_half_closed and not self._requests

    async def receive(self) -> bytes | None:
        """The next request, or None after the last."""
        while not self._requests:
            if self._is_half_closed:
                return None
            self._received.clear()
            await self._received.wait()
        self._hold(-grpc.PREFIX_BYTES - len(self._requests[0]))
        return self._requests.popleft()

    async def send(self, framed: bytes) -> None:
        """Send a message from ``grpc.frame``, and wait while the client is behind."""
        http = self._connection.http
        if not self._has_responded:
            self._has_responded = True
            http.send_headers(self._id, grpc.RESPONSE_HEAD)
        http.send_data(self._id, framed)
        self._connection.flush_soon()
        while http.queued_bytes(self._id) > MAX_UNSENT_BYTES:
            self.drained.clear()
            await self.drained.wait()
        await self._connection.writer.drain()

    def finish(self, code: Code, message: str) -> None:
        """End the call with a status."""
        http = self._connection.http
        encode = grpc.status_trailers if self._has_responded else grpc.status_only
        http.send_trailers(self._id, encode(code, message))
        if not http.queued_bytes(self._id):
            http.reset(self._id, ErrorCode.NO_ERROR)
        self._connection.flush_soon()


class Connection:
    """Runs ``handle`` for each call, which ends with OK or with the EtcdError that it raises."""

    def __init__(
        self, writer: asyncio.StreamWriter, handle: Callable[[Call], Awaitable[None]]
    ) -> None:
        self.writer = writer
        self.http = h2.Http2Connection(client=False)
        self.held = 0
        self._handle = handle
        self._calls: dict[int, tuple[Call, asyncio.Task[None]]] = {}
        self._is_flush_due = False

    async def serve(self, reader: asyncio.StreamReader, data: bytes) -> None:
        """Serve until the client leaves; ``data`` was read already.  Raises OSError."""
        loop = asyncio.get_running_loop()
        try:
            while data:
                for event in self.http.receive_data(data, now=loop.time()):
                    self._on_event(event)
                self._flush()
                await self.writer.drain()
                data = b"" if self.http.failed else await reader.read(READ_BYTES)
        finally:
            self.cancel_calls()

    def cancel_calls(self) -> None:
        for stream_id in list(self._calls):
            self._drop(stream_id)

    def flush_soon(self) -> None:
        """Write once for all responses of this loop iteration."""
        if not self._is_flush_due:
            self._is_flush_due = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flush_due = False
        if self.http.has_output and not self.writer.is_closing():
            self.writer.write(self.http.data_to_send())

    def _on_event(self, event: h2.Event) -> None:
        if isinstance(event, h2.HeadersReceived):
            if event.stream_id not in self._calls:
                self._begin(event.stream_id, dict(event.headers))
            self._feed(event.stream_id, b"", is_last=event.end_stream)
        elif isinstance(event, h2.DataReceived):
            self.http.acknowledge(event.stream_id, event.flow_bytes)
            self._feed(event.stream_id, event.data, is_last=event.end_stream)
        elif isinstance(event, h2.StreamReset):
            self._drop(event.stream_id)
        elif isinstance(event, h2.Drained) and event.stream_id in self._calls:
            self._calls[event.stream_id][0].drained.set()

    def _begin(self, stream_id: int, headers: dict[bytes, bytes]) -> None:
        if not headers.get(b"content-type", b"").startswith(b"application/grpc"):
            self.http.send_trailers(stream_id, grpc.UNSUPPORTED_MEDIA_TYPE)
            self.http.reset(stream_id, ErrorCode.NO_ERROR)
            return
        call = Call(self, stream_id, headers)
        task = asyncio.create_task(self._run(stream_id, call), name="hub.etcd.call")
        self._calls[stream_id] = call, task

    def _feed(self, stream_id: int, data: bytes, *, is_last: bool) -> None:
        if stream_id not in self._calls:
            return
        call = self._calls[stream_id][0]
        try:
            call.feed(data, is_last=is_last)
            if max(self.held, self.http.queued_total) > MAX_BACKLOG_BYTES:
                raise EtcdError(*TOO_MANY_REQUESTS)
        except EtcdError as error:
            call.finish(error.code, error.message)
            self._drop(stream_id)

    def _drop(self, stream_id: int) -> None:
        if stream_id in self._calls:
            call, task = self._calls.pop(stream_id)
            self.held -= call.held
            if task is not asyncio.current_task():
                task.cancel()

    async def _run(self, stream_id: int, call: Call) -> None:
        try:
            async with asyncio.timeout(
                grpc.parse_timeout_s(call.headers.get(b"grpc-timeout", b""))
            ):
                await self._handle(call)
            call.finish(Code.OK, "")
        except EtcdError as error:
            call.finish(error.code, error.message)
        except DecodeError:
            call.finish(Code.INTERNAL, "grpc: error unmarshalling request: unexpected EOF")
        except TimeoutError:
            call.finish(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
        except OSError:
            self.writer.transport.abort()
        finally:
            self._drop(stream_id)
