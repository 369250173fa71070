"""The server side of a gRPC connection: HTTP/2 events become calls, responses become frames."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.etcd.core import grpc
from podwire.etcd.core.counts import MethodCounts
from podwire.etcd.core.errors import TOO_MANY_REQUESTS, Code, EtcdError
from podwire.etcd.core.http2 import connection as h2
from podwire.etcd.core.http2.frames import ErrorCode
from podwire.etcd.server.auth import Credentials, common_name, header_token
from podwire.etcd.server.grpc_calls import BufferedRequest, Route, Stream, UnaryCall
from podwire.etcd.server.services import decode, unknown_method
from podwire.etcd.server.streams import STREAMS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.etcd.core.http2.hpack import Header
    from podwire.etcd.server.member import Member
    from podwire.etcd.server.services import Services

# Bytes queued for a slow client of a stream, about two fragments.  Above it the stream's watchers
# stop getting new events and later read them from history.
MAX_STREAM_BACKLOG_BYTES = 1024 * 1024
# Bytes in the transport's buffer above which no requests are read and no events sent.
WRITE_HIGH_WATER_BYTES = 1024 * 1024
# Queued responses of a connection whose client does not read them; above it new calls are refused.
# Enough for one list of all keys.
MAX_BACKLOG_BYTES = 64 * 1024 * 1024
# Bytes of incomplete requests on a connection; a call that exceeds it is refused.
MAX_UNFINISHED_BYTES = 64 * 1024 * 1024
# Calls with a shorter timeout fail immediately.
SHORTEST_TIMEOUT_S = 1e-6
DEADLINE = (Code.DEADLINE_EXCEEDED, "context deadline exceeded")
# Cached routes: as many as header blocks in the HPACK decoder's cache.
MAX_ROUTES = 128


class GrpcServerConnection(asyncio.Protocol):
    """The asyncio protocol of a gRPC connection."""

    def __init__(self, member: Member, services: Services) -> None:
        self.member = member
        self._unary = services.unary
        self._counts = services.counts
        self._traffic = services.traffic
        self.auth = services.auth
        self._common_name: str | None = None
        self._h2 = h2.Http2Connection(client=False, max_streams=member.config.max_streams)
        self.max_message = member.config.max_message_bytes
        # Timeouts of unary calls that began in this read.  They get a timer only if they are still
        # incomplete after it.
        self._new_timeouts: dict[int, float] = {}
        self._deadline_timers: dict[int, asyncio.TimerHandle] = {}
        # When data last arrived, and when the unanswered ping, if any, was sent.
        self._last_received_s = member.loop.time()
        self._ping_sent_s: float | None = None
        self._calls: dict[int, Route | UnaryCall | Stream] = {}
        # Bytes of unfinished requests by call, and of all.
        self._unfinished: dict[int, int] = {}
        self._unfinished_total = 0
        self._routes: dict[int, Route] = {}
        self._transport: asyncio.Transport | None = None
        self._paused = False
        self._reading = False

    # Transport -----------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._common_name = common_name(transport)
        transport.set_write_buffer_limits(high=WRITE_HIGH_WATER_BYTES)
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        for stream_id in list(self._calls):
            self._cancel(stream_id)

    def eof_received(self) -> bool:
        return False

    def pause_writing(self) -> None:
        # Read nothing more from a client that doesn't read, so that its requests don't queue up.
        self._paused = True
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._paused = False
        if self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()
        self.member.schedule_sync()

    def data_received(self, data: bytes) -> None:
        self._reading = True
        self._last_received_s = now = self.member.loop.time()
        events = self._h2.receive_data(data, now=now)
        for event in events:
            if isinstance(event, h2.DataReceived):
                self._on_data(event)
            elif isinstance(event, h2.HeadersReceived):
                self._on_headers(event)
            elif isinstance(event, h2.StreamReset):
                self._cancel(event.stream_id)
            elif isinstance(event, h2.Drained):
                self.member.schedule_sync()
            elif isinstance(event, h2.Failed):
                self._on_failed(event)
        self._reading = False
        if self._new_timeouts:
            self._start_deadline_timers()
        self.flush()

    def _on_failed(self, event: h2.Failed) -> None:
        self.member.env.log.info("connection closed: %s: %s", event.code.name, event.reason)
        if self._transport is not None:
            self._transport.write(self._h2.data_to_send())
            self._transport.close()

    def flush(self) -> None:
        """Write what is pending to the socket."""
        if self._h2.has_output and self._transport is not None:
            self._transport.write(self._h2.data_to_send())

    def flush_later(self) -> None:
        """Write the output at the end of this loop iteration; ``data_received`` writes its own."""
        if not self._reading:
            self.member.flush_later(self)

    def writable(self, stream_id: int) -> bool:
        """Whether a stream's client reads fast enough to send it more."""
        return not self._paused and self._h2.queued_bytes(stream_id) < MAX_STREAM_BACKLOG_BYTES

    # Calls ---------------------------------------------------------------------------------

    def _on_headers(self, event: h2.HeadersReceived) -> None:
        stream_id = event.stream_id
        if stream_id in self._calls:
            # Trailers of a request: gRPC doesn't use them, only their END_STREAM matters.
            self._on_data(h2.DataReceived(stream_id, b"", 0, event.end_stream))
            return
        route = self._route(event.headers)
        if not route.grpc:
            self._h2.send_trailers(stream_id, grpc.UNSUPPORTED_MEDIA_TYPE)
            self._h2.reset(stream_id, ErrorCode.NO_ERROR)
            return
        route.counts.started += 1
        if self._h2.queued_total > MAX_BACKLOG_BYTES:
            # The client sends requests without reading the responses.
            route.counts.fail(Code.RESOURCE_EXHAUSTED)
            self.send_error(stream_id, EtcdError(*TOO_MANY_REQUESTS))
            return
        if route.timeout is not None and not self._accept_timeout(stream_id, route):
            return
        if route.method is not None:
            self._calls[stream_id] = route
        elif route.path in STREAMS:
            try:
                self._open_stream(stream_id, route)
            except EtcdError as error:
                route.counts.fail(error.code)
                self.send_error(stream_id, error)
                return
        else:
            self.send_error(stream_id, unknown_method(route.path))
            return
        if event.end_stream:
            self._on_data(h2.DataReceived(stream_id, b"", 0, True))

    def _accept_timeout(self, stream_id: int, route: Route) -> bool:
        """Record a call's timeout; False if it is invalid or over, and the call ended."""
        assert route.timeout is not None, "only calls that have one"
        timeout_s = grpc.parse_timeout_s(route.timeout)
        if timeout_s is None:
            # Like grpc-go for a malformed timeout.
            route.counts.fail(Code.INTERNAL)
            self._h2.reset(stream_id, ErrorCode.PROTOCOL_ERROR)
            return False
        if timeout_s < SHORTEST_TIMEOUT_S:
            route.counts.fail(Code.DEADLINE_EXCEEDED)
            self.send_error(stream_id, EtcdError(*DEADLINE))
            return False
        if route.method is not None:
            self._new_timeouts[stream_id] = timeout_s
        return True

    def _start_deadline_timers(self) -> None:
        """Start timers for the unary calls that are still incomplete after this read."""
        loop = self.member.loop
        for stream_id, timeout_s in self._new_timeouts.items():
            if stream_id in self._calls:
                self._deadline_timers[stream_id] = loop.call_later(
                    timeout_s, self._on_deadline, stream_id
                )
        self._new_timeouts.clear()

    def _on_deadline(self, stream_id: int) -> None:
        self._deadline_timers.pop(stream_id, None)
        self.send_error(stream_id, EtcdError(*DEADLINE))
        self.flush_later()

    def _remove_call(self, stream_id: int) -> Route | UnaryCall | Stream | None:
        """Remove a call with its deadline and unfinished bytes; return it."""
        if (
            self._deadline_timers
            and (timer := self._deadline_timers.pop(stream_id, None)) is not None
        ):
            timer.cancel()
        if self._unfinished:
            self._unfinished_total -= self._unfinished.pop(stream_id, 0)
        return self._calls.pop(stream_id, None)

    def _route(self, headers: Sequence[Header]) -> Route:
        cached = self._routes.get(id(headers))
        if cached is not None:
            return cached
        path = content_type = encoding = b""
        timeout: bytes | None = None
        for name, value in headers:
            if name == b":path":
                path = value
            elif name == b"content-type":
                content_type = value
            elif name == b"grpc-timeout":
                timeout = value
            elif name == b"grpc-encoding":
                encoding = value
        text = path.decode("latin-1")
        method = self._unary.get(text)
        is_grpc = content_type.startswith(b"application/grpc")
        # Unknown methods are not counted, as in etcd.
        counts = self._counts.get(text) or MethodCounts()
        route = Route(text, method, counts, headers, is_grpc, encoding, timeout)
        if len(self._routes) >= MAX_ROUTES:
            self._routes.clear()
        # The route references the list, so that its id stays unique.
        self._routes[id(headers)] = route
        return route

    def _credentials_of(self, headers: Sequence[Header]) -> Credentials:
        return Credentials(header_token(headers), self._common_name)

    def _open_stream(self, stream_id: int, route: Route) -> None:
        if self.member.stopped:
            self.send_error(stream_id, self.member.stopped_error())
            return
        credentials = self._credentials_of(route.headers)
        self.auth.authorize_stream(route.path, credentials)
        stream = self._calls[stream_id] = Stream(
            self, stream_id, credentials, route.counts, route.encoding
        )
        stream.call = STREAMS[route.path](self.member, stream)
        timeout_s = None if route.timeout is None else grpc.parse_timeout_s(route.timeout)
        if timeout_s is not None:
            deadline_exceeded = EtcdError(*DEADLINE)
            stream.deadline = self.member.loop.call_later(
                timeout_s, stream.finish, deadline_exceeded
            )

    def _on_data(self, event: h2.DataReceived) -> None:
        stream_id = event.stream_id
        call = self._calls.get(stream_id)
        if event.flow_bytes:
            self._h2.acknowledge(stream_id, event.flow_bytes)
        if call is None:
            return
        try:
            if isinstance(call, Route):
                message = grpc.single_message(event.data) if event.end_stream else None
                if message is not None:
                    self._call_unary(stream_id, call, message)
                    return
                call = self._calls[stream_id] = UnaryCall(call, self.max_message)
            is_buffered = isinstance(call.reader, BufferedRequest)
            messages = call.reader.feed(event.data) if event.data and not is_buffered else []
            if isinstance(call, UnaryCall):
                self._feed_unary(stream_id, call, messages, event.end_stream)
                return
            self._count_unfinished(stream_id, call.reader.held)
            if messages and self._h2.queued_total > MAX_BACKLOG_BYTES:
                # The client keeps sending requests without reading the responses.
                raise EtcdError(*TOO_MANY_REQUESTS)
            assert call.call is not None, "set when the stream was opened"
            for message in messages:
                call.counts.received += 1
                self._traffic.received_bytes += len(message)
                call.call.on_message(message)
            if event.end_stream:
                call.call.on_half_close()
        except EtcdError as error:
            self.send_error(stream_id, error)

    def _feed_unary(
        self, stream_id: int, call: UnaryCall, messages: list[bytes], end_stream: bool
    ) -> None:
        if not end_stream:
            if messages:
                # END_STREAM follows in an empty DATA frame or in trailers.
                call.reader = BufferedRequest(messages)
            self._count_unfinished(stream_id, call.reader.held)
            return
        if isinstance(call.reader, BufferedRequest):
            messages = call.reader.messages
        if not messages:
            raise EtcdError(Code.UNKNOWN, "unexpected EOF")
        # Like grpc-go, ignore anything after the first message.
        self._call_unary(stream_id, call.route, messages[0])

    def _count_unfinished(self, stream_id: int, size: int) -> None:
        """Update the size of an incomplete request; EtcdError above the connection's limit."""
        if size or stream_id in self._unfinished:
            self._unfinished_total += size - self._unfinished.pop(stream_id, 0)
            if size:
                self._unfinished[stream_id] = size
                if self._unfinished_total > MAX_UNFINISHED_BYTES:
                    raise EtcdError(*TOO_MANY_REQUESTS)

    def _call_unary(self, stream_id: int, route: Route, message: bytes) -> None:
        method = route.method
        assert method is not None, "only unary calls are kept by their route"
        self._traffic.received_bytes += len(message)
        request = decode(method.request, message)
        if self.auth.enabled:
            self.auth.authorize(route.path, request, self._credentials_of(route.headers))
        if method.payload is not None:
            payload = method.payload(request)
        else:
            payload = method.call(request).SerializeToString()
        self._remove_call(stream_id)
        route.counts.ok += 1
        self.member.respond(self, stream_id, payload)

    def _cancel(self, stream_id: int) -> None:
        """Handle a call cancelled by the client."""
        call = self._calls.get(stream_id)
        if call is not None:
            call.counts.fail(Code.CANCELLED)
            self._end_call(stream_id)

    def _end_call(self, stream_id: int) -> None:
        call = self._remove_call(stream_id)
        if isinstance(call, Stream):
            if call.deadline is not None:
                call.deadline.cancel()
            if call.call is not None:
                call.call.on_end()

    # Responses (member.Caller) ---------------------------------------------------------------

    def send_response(self, call_id: int, payload: bytes, final: bool) -> None:
        """Send a response message."""
        data = grpc.frame(payload)
        self._traffic.sent_bytes += len(payload)
        if final:
            self._h2.respond(call_id, grpc.RESPONSE_HEAD, data, grpc.OK_TRAILERS)
            if call_id in self._calls:
                self._calls[call_id].counts.ok += 1
                self._end_call(call_id)
            return
        call = self._calls.get(call_id)
        if isinstance(call, Stream):
            call.counts.sent += 1
            self._send_response_headers(call_id, call)
            self._h2.send_data(call_id, data)

    def _send_response_headers(self, stream_id: int, stream: Stream) -> None:
        if not stream.started:
            stream.started = True
            self._h2.send_headers(stream_id, grpc.RESPONSE_HEAD)

    def send_error(self, call_id: int, error: EtcdError) -> None:
        """End a call with an error."""
        call = self._calls.get(call_id)
        if isinstance(call, Stream):
            self.end_stream(call_id, error)
            return
        if call is not None:
            call.counts.fail(error.code)
            self._remove_call(call_id)
        self._h2.send_trailers(call_id, grpc.status_only(error.code, error.message))
        # Tell the client not to send the rest of the request (RFC 9113 section 8.1).
        self._h2.reset(call_id, ErrorCode.NO_ERROR)

    def end_stream(self, stream_id: int, error: EtcdError | None) -> None:
        """End a streaming call."""
        call = self._calls.get(stream_id)
        if not isinstance(call, Stream):
            return
        self._end_call(stream_id)
        if error is None:
            call.counts.ok += 1
        else:
            call.counts.fail(error.code)
        if error is None:
            self._send_response_headers(stream_id, call)
            self._h2.send_trailers(stream_id, grpc.OK_TRAILERS)
        elif call.started:
            trailers = grpc.status_trailers(error.code, error.message)
            self._h2.send_trailers(stream_id, trailers)
        else:
            self._h2.send_trailers(stream_id, grpc.status_only(error.code, error.message))
        if not self._h2.queued_bytes(stream_id):
            self._h2.reset(stream_id, ErrorCode.NO_ERROR)
        self.flush_later()

    def shut_down(self) -> None:
        """Send GOAWAY, end all calls, close the connection."""
        self._h2.go_away()
        for stream_id, call in list(self._calls.items()):
            if isinstance(call, Stream):
                self.end_stream(stream_id, self.member.stopped_error())
            else:
                self.send_error(stream_id, self.member.stopped_error())
        self.flush()
        if self._transport is not None:
            self._transport.close()

    def check_alive(self, now: float, interval_s: float, timeout_s: float) -> bool:
        """See ``keepalive.Peer``."""
        if self._ping_sent_s is not None and self._last_received_s < self._ping_sent_s:
            if now - self._ping_sent_s < timeout_s:
                return True
            self.member.env.log.info("connection closed: no response to a ping in %g s", timeout_s)
            self.abort()
            return False
        self._ping_sent_s = None
        if now - self._last_received_s < interval_s:
            return False
        self._h2.ping()
        self._ping_sent_s = now
        self.flush()
        return True

    def abort(self) -> None:
        """Close the connection without sending what is queued."""
        if self._transport is not None:
            self._transport.abort()
