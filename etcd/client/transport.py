"""One gRPC connection of the client, over the HTTP/2 core."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.ticks import next_tick
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.http2 import connection as h2
from podwire.etcd.core.http2.frames import ErrorCode

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.etcd.core.http2.hpack import Header

# A response may be as large as the whole store: etcd doesn't limit what it sends.
MAX_RECEIVE_BYTES = 2**31 - 1
# One for each method, and again for each token, which etcd's users get every few minutes.
MAX_HEADER_BLOCKS = 64
# etcd answers GOAWAY "too_many_pings" to pings more often than every 5 s.
MIN_PING_INTERVAL_S = 5.5
# A timer that is set so soon after a tick counts as set at it.
TICK_LATE_S = 0.5

_LOST = "connection to {} lost; a write may or may not have been applied"


class Keepalive(NamedTuple):
    """gRPC's keepalive: a ping after ``time_s`` without data while calls wait, and its timeout."""

    time_s: float
    timeout_s: float


# With a single endpoint, dropping a live connection costs more than noticing a dead one late.
ONE_ENDPOINT: Final = Keepalive(10.0, 5.0)
# Together less than a third of a usual TTL: leases renewed through a member that hangs must not
# expire.
SEVERAL_ENDPOINTS: Final = Keepalive(1.0, 1.5)


class NotSentError(EtcdError):
    """The call never reached a server, so it is always safe to repeat."""


class ClientStream:
    """One call of any kind, unary or streaming."""

    def __init__(self, connection: ClientConnection, stream_id: int) -> None:
        self.connection = connection
        self.id = stream_id
        self.reader = grpc.MessageReader(MAX_RECEIVE_BYTES)
        # (message, flow-control bytes to acknowledge once it is received)
        self._messages: deque[tuple[bytes, int]] = deque()
        # Flow-control bytes of the unfinished message.
        self._unacknowledged = 0
        self._waiter: asyncio.Future[None] | None = None
        # False while the call runs; then True for the status OK, or else the error.
        self._ended: EtcdError | bool = False
        # The headers with the authentication token, if any.
        self.token: tuple[Header, ...] = ()

    def send(self, message: bytes, *, last: bool = False) -> None:
        """Send a message; ``last`` half-closes the call."""
        self.connection.send(self.id, grpc.frame(message), last)

    async def receive(self) -> bytes | None:
        """Return the next message, None at an OK end; raises EtcdError for any other end."""
        while not self._messages:
            if isinstance(self._ended, EtcdError):
                raise self._ended
            if self._ended:
                return None
            self._waiter = asyncio.get_running_loop().create_future()
            try:
                await self._waiter
            finally:
                self._waiter = None
        message, flow_bytes = self._messages.popleft()
        if flow_bytes:
            self.connection.acknowledge(self.id, flow_bytes)
        return message

    def cancel(self) -> None:
        """Give the call up; nothing happens if it is over."""
        self.connection.cancel(self.id)

    def feed(self, data: bytes, flow_bytes: int) -> None:
        self._unacknowledged += flow_bytes
        messages = self.reader.feed(data) if data else []
        if messages:
            self._messages.extend((message, 0) for message in messages[:-1])
            self._messages.append((messages[-1], self._unacknowledged))
            self._unacknowledged = 0
            self._wake()
        elif self._unacknowledged >= h2.STREAM_WINDOW // 2:
            # A message larger than the window: without an acknowledgement its rest would never
            # come.
            self.connection.acknowledge(self.id, self._unacknowledged)
            self._unacknowledged = 0

    def end(self, error: EtcdError | None) -> None:
        if self._ended is False:
            self._ended = error or True
            self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class ClientCall:
    """A unary call in progress: ``response`` is its response, or an EtcdError."""

    __slots__ = ("_connection", "_data", "_id", "due_s", "response", "timeout_s")

    def __init__(
        self,
        connection: ClientConnection,
        stream_id: int,
        response: asyncio.Future[bytes],
        timeout_s: float,
        due_s: float,
    ) -> None:
        """``due_s`` is the deadline on the loop's clock; ``timeout_s`` is for the error message."""
        self._connection = connection
        self._id = stream_id
        self._data: list[bytes] = []
        self.response = response
        self.timeout_s = timeout_s
        self.due_s = due_s

    def feed(self, data: bytes, flow_bytes: int) -> None:
        self._connection.acknowledge(self._id, flow_bytes)
        self._data.append(data)

    def end(self, error: EtcdError | None) -> None:
        if self.response.done():
            return
        if error is None:
            try:
                self.response.set_result(self._message())
            except EtcdError as unreadable:
                error = unreadable
        if error is not None:
            self.response.set_exception(error)

    def _message(self) -> bytes:
        data = self._data[0] if len(self._data) == 1 else b"".join(self._data)
        message = grpc.single_message(data)
        if message is not None:
            return message
        messages = grpc.MessageReader(MAX_RECEIVE_BYTES).feed(data)
        if not messages:
            raise EtcdError(Code.INTERNAL, "etcd returned OK without a response")
        return messages[0]


class ClientConnection(asyncio.Protocol):
    """A connection to one endpoint; many calls at a time."""

    def __init__(
        self, endpoint: str, loop: asyncio.AbstractEventLoop, keepalive: Keepalive = ONE_ENDPOINT
    ) -> None:
        self.endpoint = endpoint
        self._loop = loop
        self._keepalive = keepalive
        # True when the server's SETTINGS have arrived, False if the connection was lost before.
        self.ready: asyncio.Future[bool] = loop.create_future()
        self._h2 = h2.Http2Connection(client=True)
        self._streams: dict[int, ClientStream | ClientCall] = {}
        self._transport: asyncio.Transport | None = None
        self._header_blocks: dict[tuple[str, tuple[Header, ...]], bytes] = {}
        self._write_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        # One timer for all unary calls, set to the earliest of their deadlines.
        self._deadline: asyncio.TimerHandle | None = None
        self._pinged_at = float("-inf")
        self._pings, self._awaits_ping = True, False
        self._received_data = False
        # No new calls: the connection is lost or draining, or the server sent GOAWAY.
        self.closed = False
        self.on_lost: Callable[[], None] | None = None
        self._stream_waiters: deque[asyncio.Future[None]] = deque()

    # Transport -----------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        # On the loopback the exit of a server is reported immediately, and with only one endpoint a
        # new connection is of no use while it hangs.
        is_local = str((transport.get_extra_info("peername") or ("",))[0]).startswith("127.")
        self._pings = not (is_local and self._keepalive is ONE_ENDPOINT)
        # A node's connection can move from there to the emulated network.
        if (on_move := transport.get_extra_info("on_move")) is not None:
            on_move(self._start_pinging)
        self._write()

    def _start_pinging(self) -> None:
        self._pings = True
        self._began()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.closed = True
        self._set_ready(False)
        for timer in (self._timer, self._deadline):
            if timer is not None:
                timer.cancel()
        lost = EtcdError(Code.UNAVAILABLE, _LOST.format(self.endpoint))
        for stream in list(self._streams.values()):
            stream.end(lost)
        self._streams.clear()
        self._wake_stream_waiter()
        if self.on_lost is not None:
            self.on_lost()

    def data_received(self, data: bytes) -> None:
        self._received_data = True
        if self._awaits_ping and self._timer is not None:
            self._timer.cancel()
            time_s, timeout_s = self._keepalive
            self._start_keepalive_timer(time_s, since=self._pinged_at + timeout_s)
        for event in self._h2.receive_data(data, now=self._loop.time()):
            if isinstance(event, h2.DataReceived):
                self._on_data(event)
            elif isinstance(event, h2.HeadersReceived):
                self._on_headers(event)
            elif isinstance(event, h2.StreamReset):
                self._on_reset(event)
            elif isinstance(event, h2.GoAway):
                self._on_go_away(event)
            elif isinstance(event, h2.Failed):
                self.close()
        if self._h2.settings_received:
            self._set_ready(True)
        self._write()

    def _set_ready(self, ready: bool) -> None:
        if not self.ready.done():
            self.ready.set_result(ready)

    @property
    def gone(self) -> bool:
        """Whether the connection is lost, so that no call is in progress any more."""
        return self._transport is None and self.ready.done()

    def drain(self) -> None:
        """Take no new calls; close when those in progress are over."""
        self.closed = True
        self._wake_stream_waiter()
        self._close_if_drained()

    def _close_if_drained(self) -> None:
        if self.closed and not self._streams:
            self.close()

    def abort(self) -> None:
        """Close the connection immediately, without sending what is queued."""
        self.closed = True
        if self._transport is not None:
            self._transport.abort()

    def close(self) -> None:
        """Close the connection; calls in progress end with UNAVAILABLE."""
        self.closed = True
        if self._transport is not None:
            self._write()
            self._transport.close()

    def _write(self) -> None:
        self._write_scheduled = False
        if self._h2.has_output and self._transport is not None:
            self._transport.write(self._h2.data_to_send())

    def _schedule_write(self) -> None:
        """Write once for all calls made in this loop tick."""
        if not self._write_scheduled:
            self._write_scheduled = True
            self._loop.call_soon(self._write)

    def _start_keepalive_timer(self, wait_s: float, since: float = 0.0) -> None:
        self._received_data = self._awaits_ping = False
        # An idle process has its timers on common ticks; a short time has to be exact.
        at = max(self._loop.time(), since) + wait_s
        if wait_s == ONE_ENDPOINT.time_s:
            at = next_tick(at - TICK_LATE_S, wait_s)
        self._timer = self._loop.call_at(at, self._on_keepalive_timer)

    def _on_keepalive_timer(self) -> None:
        """Ping a server that is silent while calls wait: it may be dead or unreachable."""
        self._timer = None
        if not self._streams:
            return
        wait_s = self._pinged_at + MIN_PING_INTERVAL_S - self._loop.time()
        if self._received_data or wait_s > 0:
            self._start_keepalive_timer(max(self._keepalive.time_s, wait_s))
            return
        self._pinged_at = self._loop.time()
        self._h2.ping()
        self._write()
        self._awaits_ping = True
        self._timer = self._loop.call_later(self._keepalive.timeout_s, self.abort)

    # Calls ---------------------------------------------------------------------------------

    async def open(
        self, path: str, metadata: tuple[Header, ...], timeout_s: float | None = None
    ) -> ClientStream:
        """Begin a call; waits while MAX_CONCURRENT_STREAMS are open."""
        while not self.closed and self._h2.open_streams >= self._h2.peer_max_streams:
            waiter = self._loop.create_future()
            self._stream_waiters.append(waiter)
            await waiter
        if self.closed or self._transport is None:
            raise NotSentError(Code.UNAVAILABLE, f"connection to {self.endpoint} is closed")
        if timeout_s is not None:
            block = grpc.request_block(path, self.endpoint, timeout_s=timeout_s, metadata=metadata)
        else:
            block = self._header_block(path, metadata)
        stream_id = self._h2.open_stream(block)
        stream = self._streams[stream_id] = ClientStream(self, stream_id)
        self._began()
        return stream

    def _header_block(self, path: str, metadata: tuple[Header, ...]) -> bytes:
        known = self._header_blocks.get((path, metadata))
        if known is None:
            known = grpc.request_block(path, self.endpoint, metadata=metadata)
            if len(self._header_blocks) >= MAX_HEADER_BLOCKS:
                self._header_blocks.clear()
            self._header_blocks[path, metadata] = known
        return known

    def _began(self) -> None:
        if self._timer is None and self._pings:
            self._start_keepalive_timer(self._keepalive.time_s)
        self._schedule_write()

    @property
    def is_free(self) -> bool:
        """Whether a call can begin immediately."""
        return (
            not self.closed
            and self._transport is not None
            and self._h2.open_streams < self._h2.peer_max_streams
        )

    async def unary(
        self, path: str, metadata: tuple[Header, ...], message: bytes, timeout_s: float
    ) -> bytes:
        """Make a unary call, on a connection that ``is_free``; return the response's message."""
        response: asyncio.Future[bytes] = self._loop.create_future()
        due_s = self._loop.time() + timeout_s
        stream_id = self._h2.open_stream(self._header_block(path, metadata))
        self._streams[stream_id] = ClientCall(self, stream_id, response, timeout_s, due_s)
        self._h2.send_data(stream_id, grpc.frame(message), end_stream=True)
        self._began()
        if self._deadline is None or due_s < self._deadline.when():
            self._set_deadline(due_s)
        try:
            return await response
        finally:
            self.cancel(stream_id)

    def _set_deadline(self, due_s: float) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._loop.call_at(due_s, self._on_deadline)

    def _on_deadline(self) -> None:
        """End the calls that are due, and wait for the next."""
        self._deadline = None
        now_s = self._loop.time()
        calls = {n: call for n, call in self._streams.items() if isinstance(call, ClientCall)}
        next_s = min((call.due_s for call in calls.values() if call.due_s > now_s), default=None)
        for stream_id, call in calls.items():
            if call.due_s <= now_s:
                why = f"etcd: no response within {call.timeout_s:g} s"
                self._end(stream_id, EtcdError(Code.DEADLINE_EXCEEDED, why))
        if next_s is not None:
            self._set_deadline(next_s)

    def send(self, stream_id: int, data: bytes, last: bool) -> None:
        self._h2.send_data(stream_id, data, end_stream=last)
        self._schedule_write()

    def queued_bytes(self, stream_id: int) -> int:
        """The bytes of a call that wait for the server to read."""
        return self._h2.queued_bytes(stream_id)

    def acknowledge(self, stream_id: int, flow_bytes: int) -> None:
        self._h2.acknowledge(stream_id, flow_bytes)
        if self._h2.has_output:
            self._schedule_write()

    def cancel(self, stream_id: int) -> None:
        if self._streams.pop(stream_id, None) is not None:
            self._h2.reset(stream_id, ErrorCode.CANCEL)
            self._schedule_write()
            self._wake_stream_waiter()
            self._close_if_drained()

    def _wake_stream_waiter(self) -> None:
        while self._stream_waiters:
            waiter = self._stream_waiters.popleft()
            if not waiter.done():
                waiter.set_result(None)
                if not self.closed:
                    return

    def _end(self, stream_id: int, error: EtcdError | None) -> None:
        stream = self._streams.pop(stream_id, None)
        if stream is not None:
            stream.end(error)
            if self._h2.is_open(stream_id):
                self._h2.reset(stream_id, ErrorCode.CANCEL)
            self._wake_stream_waiter()
            self._close_if_drained()

    # Events --------------------------------------------------------------------------------

    def _on_headers(self, event: h2.HeadersReceived) -> None:
        stream = self._streams.get(event.stream_id)
        if stream is None:
            return
        status = grpc.parse_status(event.headers)
        if status is None and not event.end_stream:
            return
        if status is None:
            http = dict(event.headers).get(b":status", b"none").decode("latin-1")
            status = (Code.UNAVAILABLE, f"{self.endpoint} responded without a gRPC status ({http})")
        code, message = status
        self._end(event.stream_id, None if code == Code.OK else EtcdError(code, message))

    def _on_data(self, event: h2.DataReceived) -> None:
        stream = self._streams.get(event.stream_id)
        if stream is None:
            return
        try:
            stream.feed(event.data, event.flow_bytes)
        except EtcdError as error:
            self._end(event.stream_id, error)
            return
        if event.end_stream:
            self._end(
                event.stream_id,
                EtcdError(Code.INTERNAL, f"{self.endpoint} closed a call without a status"),
            )

    def _on_reset(self, event: h2.StreamReset) -> None:
        if event.code == ErrorCode.REFUSED_STREAM:
            error: EtcdError = NotSentError(Code.UNAVAILABLE, f"{self.endpoint} rejected the call")
        else:
            code = Code.CANCELLED if event.code == ErrorCode.CANCEL else Code.UNAVAILABLE
            error = EtcdError(code, f"{self.endpoint} reset the call (HTTP/2 code {event.code})")
        self._end(event.stream_id, error)

    def _on_go_away(self, event: h2.GoAway) -> None:
        """Let the calls that the server has seen continue; others are safe to repeat elsewhere."""
        self.closed = True
        unseen = NotSentError(Code.UNAVAILABLE, f"{self.endpoint} is shutting down")
        for stream_id in [number for number in self._streams if number > event.last_stream_id]:
            self._end(stream_id, unseen)
        self.drain()
