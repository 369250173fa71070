"""The adapter to aiohttp: its server over the emulated network, and exact requests and responses.

Only this module and ``stack_connector.py`` use private parts of aiohttp, hence the upper bound on
its version.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from aiohttp import HttpVersion, HttpVersion10, HttpVersion11, hdrs, web, web_app
from aiohttp.client_reqrep import ClientRequest
from aiohttp.http_exceptions import BadHttpMessage, BadStatusLine, InvalidURLError
from aiohttp.http_parser import HttpRequestParserPy
from multidict import CIMultiDict
from yarl import URL

from podwire.emulator.base.http_head import END_OF_HEAD, encode_head, to_bytes
from podwire.emulator.base.usage import current_usage
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_connector import StackConnector as StackConnector

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping

    from aiohttp.abc import AbstractStreamWriter
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.client_reqrep import ClientResponse
    from aiohttp.connector import Connection
    from aiohttp.http_parser import RawRequestMessage
    from aiohttp.streams import StreamReader

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

    Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]
    ErrorPage = Callable[[web.BaseRequest, int], web.StreamResponse]


# nginx's keepalive_timeout; other servers close no earlier.
KEEPALIVE_S = 65.0
# After the client has half-closed a connection, requests that it sent before are still accepted for
# this time.
HALF_CLOSE_S = 0.05
# The limit of a request line or header in nginx and Apache.
MAX_LINE_BYTES = 8190
# The limit of a request's whole head in Go, the most generous of the imitated servers.
MAX_HEAD_BYTES = 1024 * 1024
# Go and nginx limit only the size; this bounds the cost of many tiny headers.
MAX_HEADERS = 10_000
# As aiohttp's servers had it up to 3.13.
_READ_BUFFER_BYTES = 64 * 1024
# A request line with a method that nginx accepts, or the part of one that has arrived.
_REQUEST_LINE = re.compile(rb"(?:\r\n)*[A-Z_-]+(?: [^ \n]+ HTTP/1\.[01]\r\n|(?: [^\n]*)?\Z)")


class ExactRequest(ClientRequest):
    """A proxy's ``request_class``: it also sends the bytes of a head that are not UTF-8."""

    async def send(self, conn: Connection) -> ClientResponse:
        protocol, target = conn.protocol, self.url.raw_path_qs
        is_ascii = target.isascii() and all(each.isascii() for each in self.headers.values())
        if not is_ascii and protocol is not None and protocol.transport is not None:
            # aiohttp can write only UTF-8, so it gets one character for each byte.
            self.url = URL(f"{self.url.origin()}{_widened(target)}", encoded=True)
            self.headers = CIMultiDict((name, _widened(v)) for name, v in self.headers.items())
            protocol.transport = cast("asyncio.Transport", _NarrowingTransport(protocol))
        return await super().send(conn)


def _widened(text: str) -> str:
    return to_bytes(text).decode("latin-1")


class _NarrowingTransport:
    """Replaces a transport for one write, to undo ``_widened`` in the head that starts it."""

    def __init__(self, protocol: ResponseHandler) -> None:
        assert protocol.transport is not None
        self._protocol = protocol
        self._transport = protocol.transport

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def write(self, data: bytes) -> None:
        self._protocol.transport = self._transport
        head, end, body = bytes(data).partition(END_OF_HEAD)
        self._transport.write(head.decode().encode("latin-1") + end + body)

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.write(b"".join(parts))


class _LenientParser(HttpRequestParserPy):
    """aiohttp's slow parser, which accepts any method and target, and here repeated headers."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._headers_parser._lax = True

    def parse_message(self, lines: list[bytes]) -> RawRequestMessage:
        message = super().parse_message(lines)
        # The parser may convert the method to upper case, but "get" is not GET.
        if not lines[0].startswith(message.method.upper().encode()):
            raise BadHttpMessage("The method has lowercase letters.")
        for name in (hdrs.HOST, hdrs.CONTENT_LENGTH, hdrs.TRANSFER_ENCODING):
            if len(message.headers.getall(name, ())) > 1:
                raise BadHttpMessage(f"Duplicate '{name}' header found.")
        return message


class _RequestParser:
    """aiohttp's fast parser, until it rejects a request that nginx and Go accept.

    Those have an unknown method, a non-ASCII target, or a repeated header such as User-Agent.
    """

    __slots__ = ("_body", "_head", "_max_line_bytes", "_parser", "_protocol")

    def __init__(self, protocol: web.RequestHandler, parser: Any, max_line_bytes: int) -> None:
        self._protocol = protocol
        self._parser = parser
        self._max_line_bytes = max_line_bytes
        # The bytes of the incomplete head, and the body of the request before it.
        self._head = bytearray()
        self._body: StreamReader | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._parser, name)

    def feed_data(self, data: bytes) -> Any:
        if self._body is None or self._body.is_eof():
            self._head += data
        try:
            result = self._parser.feed_data(data)
        except BadHttpMessage as error:
            if not self._may_be_valid(error):
                raise
            self._parser = self._lenient_parser()
            result = self._parser.feed_data(bytes(self._head))
        if messages := result[0]:
            self._head.clear()
            _, self._body = messages[-1]
        elif len(self._head) > MAX_HEAD_BYTES + self._max_line_bytes:
            # Each line has aiohttp's limit, but their number is almost unlimited.
            self._head.clear()
            raise BadHttpMessage("The request's headers are too large.")
        return result

    def _may_be_valid(self, error: BadHttpMessage) -> bool:
        if isinstance(self._parser, _LenientParser) or not self._head:
            return False
        if isinstance(error, InvalidURLError):
            return not self._head.isascii()
        if isinstance(error, BadStatusLine):
            return _REQUEST_LINE.match(self._head) is not None
        return error.message.startswith("Duplicate")

    def _lenient_parser(self) -> _LenientParser:
        return _LenientParser(
            self._protocol,
            self._protocol._loop,
            _READ_BUFFER_BYTES,
            max_line_size=self._max_line_bytes,
            max_field_size=self._max_line_bytes,
            max_headers=MAX_HEADERS,
            payload_exception=web.RequestPayloadError,
            auto_decompress=False,
        )


def _accepting_any_bytes(protocol: web.RequestHandler, max_line_bytes: int) -> web.RequestHandler:
    """Let a new connection accept the methods, targets and headers that real servers accept."""
    protocol._parser = cast("Any", _RequestParser(protocol, protocol._parser, max_line_bytes))
    return protocol


class _StoppableProtocol(web.RequestHandler):
    """aiohttp's protocol, without a race between the end of a request and that of a shutdown.

    A shutdown waits for the current request with a future.  If it times out or is cancelled,
    aiohttp forgets the cancelled future only in the loop's next iteration.  A request that ends in
    between would set its result, and fail with InvalidStateError.
    """

    __slots__ = ("_shutdown_waiter",)

    _shutdown_waiter: asyncio.Future[None] | None

    @property
    def _handler_waiter(self) -> asyncio.Future[None] | None:
        waiter = self._shutdown_waiter
        return None if waiter is None or waiter.done() else waiter

    @_handler_waiter.setter
    def _handler_waiter(self, waiter: asyncio.Future[None] | None) -> None:
        self._shutdown_waiter = waiter


def stoppable_protocol(server: web.Server) -> web.RequestHandler:
    """Return the protocol for a new connection of a server that may shut down during a request."""
    try:
        return _StoppableProtocol(server, loop=server._loop, **server._kwargs)
    except TypeError:
        # An application has unknown ``handler_args``, which aiohttp ignores with a warning.
        return web.Server.__call__(server)


class StoppableServer(web.Server):
    """A server that may shut down during a request."""

    def __call__(self) -> web.RequestHandler:
        return stoppable_protocol(self)


def _proxy_protocol(server: web.Server) -> web.RequestHandler:
    max_line_bytes = server._kwargs.get("max_line_size", MAX_LINE_BYTES)
    return _accepting_any_bytes(stoppable_protocol(server), max_line_bytes)


class ProxyServer(web.Server):
    """A server that accepts the requests that Go's does, because it may have to pass them on."""

    def __call__(self) -> web.RequestHandler:
        return _proxy_protocol(self)


class ProxyAppRunner(web.AppRunner):
    """Runs an application with a server that accepts the same requests as ``ProxyServer``."""

    @property
    def server(self) -> web.Server | None:
        """The protocol factory, which is all that a site needs of the server."""
        factory = super().server
        if factory is None:
            return None
        return cast("web.Server", partial(_proxy_protocol, factory))


class StackSite(web.BaseSite):
    """A site of an aiohttp runner that listens inside a namespace."""

    __slots__ = ("_host", "_network", "_port")

    def __init__(
        self,
        runner: web.BaseRunner,
        network: AsyncioNetwork,
        host: str | None,
        port: int,
        *,
        backlog: int = 128,
    ) -> None:
        """``host`` None is every address of the namespace, ``port`` 0 a free one."""
        super().__init__(runner, backlog=backlog)
        self._network = network
        self._host = host
        self._port = port

    @property
    def name(self) -> str:
        return f"http://{join_host_port(self._host or '0.0.0.0', self._port)}"

    @property
    def port(self) -> int:
        """The port it listens on, once started."""
        return self._port

    async def start(self) -> None:
        """Listen; OSError as ``StackNetwork.create_server``."""
        await super().start()
        assert self._runner.server is not None
        server = await self._network.create_server(
            self._runner.server, self._host, self._port, backlog=self._backlog
        )
        self._server = server
        self._port = server.address[1]


class _Protocol(_StoppableProtocol):
    """aiohttp's protocol, with the program's own error page for requests that cannot be parsed."""

    __slots__ = ("_drained", "_error_page", "_responses", "at_eof", "on_close")

    # Exists once the connection accepts no further request, and is set when it has closed.
    _drained: asyncio.Event | None
    _error_page: ErrorPage
    # How many requests have been answered.
    _responses: int
    at_eof: bool
    # Called once, when the client closes or resets the connection.
    on_close: Callable[[], None] | None

    async def start(self) -> None:
        """Handle requests, unless the connection was lost before this task began."""
        if self._manager is not None:
            await super().start()

    def eof_received(self) -> bool:  # type: ignore[override]  # asyncio takes a bool here
        """Keep the connection open: like nginx, still answer a client that has half-closed it.

        asyncio's TLS always closes such a connection.
        """
        self._client_closed()
        if self.transport is None or self.transport.get_extra_info("ssl_object") is not None:
            return False
        self._loop.call_later(HALF_CLOSE_S, self._no_more_requests)
        return True

    def connection_lost(self, exc: BaseException | None) -> None:
        self._client_closed()
        super().connection_lost(exc)
        if self._drained is not None:
            self._drained.set()

    async def drain(self) -> None:
        """Close after the current request; unlike ``shutdown``, keep reading its body."""
        if self.transport is None:
            return
        self._drained = asyncio.Event()
        if self._responses == self._request_count:
            self.force_close()
        await self._drained.wait()

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        result = await super().finish_response(request, resp, start_time)
        self._responses += 1
        if self._drained is not None:
            self.force_close()
        return result

    def _client_closed(self) -> None:
        self.at_eof = True
        notify, self.on_close = self.on_close, None
        if notify is not None:
            notify()

    def _no_more_requests(self) -> None:
        """Close now if idle (``close`` would only end the task), else after pending responses."""
        if self._waiter is not None:
            self.force_close()
        else:
            self.close()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        self.keep_alive(False)
        # aiohttp treats requests that it cannot parse as HTTP/1.0; real servers answer in HTTP/1.1.
        respond_in(request, HttpVersion11)
        return self._error_page(request, status)


def _counted(handler: Handler) -> Handler:
    """Account the handler's CPU time, because aiohttp bypasses the task factory."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return await handler(request)

    usage = current_usage()
    return handler if usage is None else lambda request: usage.counting(handle(request))


class PodServer(web.Server):
    """The protocol factory of an HTTP server in a pod."""

    def __init__(self, handler: Handler, error_page: ErrorPage) -> None:
        super().__init__(_counted(handler))
        self._error_page = error_page
        # The limit of the request line and of each header, for new connections.
        self.max_line_bytes = MAX_LINE_BYTES

    def __call__(self) -> web.RequestHandler:
        protocol = _Protocol(
            self,
            loop=self._loop,
            access_log=None,  # type: ignore[arg-type]  # None is "no access log" to aiohttp
            keepalive_timeout=KEEPALIVE_S,
            max_line_size=self.max_line_bytes,
            max_field_size=self.max_line_bytes,
            max_headers=MAX_HEADERS,
            auto_decompress=False,
        )
        protocol._drained = None
        protocol._error_page = self._error_page
        protocol._responses = 0
        protocol.at_eof = False
        protocol.on_close = None
        return _accepting_any_bytes(protocol, self.max_line_bytes)

    async def drain(self) -> None:
        """Close idle connections, and wait until the others have finished their requests."""
        await asyncio.gather(*(cast("_Protocol", each).drain() for each in self.connections))


class ClientClosedError(Exception):
    """The client closed or reset its side of the connection before the response was complete."""


@contextlib.asynccontextmanager
async def while_connected(request: web.BaseRequest) -> AsyncIterator[None]:
    """Cancel the block and raise ClientClosedError when the client closes its connection."""
    protocol = request.protocol
    assert isinstance(protocol, _Protocol)
    if protocol.at_eof:
        raise ClientClosedError
    scope = asyncio.timeout(None)
    try:
        async with scope:
            protocol.on_close = partial(scope.reschedule, 0)
            yield
    except TimeoutError:
        if scope.expired():
            raise ClientClosedError from None
        raise
    finally:
        protocol.on_close = None


def _is_plain(reason: str, headers: Mapping[str, str]) -> bool:
    """Report whether aiohttp can write a head: it loses non-UTF-8 bytes, and rejects controls."""
    return "".join((reason, *headers, *headers.values())).isprintable()


def _write_head(writer: Any, status_line: str, headers: Mapping[str, str]) -> None:
    writer._write(encode_head(status_line, headers.items()))
    writer._headers_written = True


class StreamResponse(web.StreamResponse):
    """A response with any bytes in its head, and without a default Server and Content-Type."""

    async def _write_headers(self) -> None:
        if _is_plain(self.reason, self.headers):
            await super()._write_headers()
            return
        assert self._req is not None
        status_line = "HTTP/{}.{} {} {}".format(*self._req.version, self.status, self.reason)
        _write_head(self._payload_writer, status_line, self.headers)

    async def _prepare_headers(self) -> None:
        added = [name for name in (hdrs.SERVER, hdrs.CONTENT_TYPE) if name not in self.headers]
        await super()._prepare_headers()
        for name in added:
            self.headers.popall(name, None)


class Response(StreamResponse, web.Response):
    """A ``StreamResponse`` whose body is known in advance."""


class ExactResponse(web.StreamResponse):
    """An HTTP/1.1 response with exactly the given headers; for HTTP/0.9, only the body."""

    def __init__(self, status: int, reason: str, *, keep_alive: bool) -> None:
        super().__init__(status=status, reason=reason)
        self._keep_alive = keep_alive

    async def _start(self, request: web.BaseRequest) -> AbstractStreamWriter:
        self._req = request
        writer = self._payload_writer = request._payload_writer
        if request.version < HttpVersion10:
            return writer
        if "Transfer-Encoding" in self.headers and not self._must_be_empty_body:
            writer.enable_chunking()
        status_line = f"HTTP/1.1 {self.status} {self.reason}"
        if _is_plain(self.reason, self.headers):
            await writer.write_headers(status_line, self._headers)
        else:
            _write_head(writer, status_line, self.headers)
        return writer


def respond_in(request: web.BaseRequest, version: HttpVersion) -> HttpVersion:
    """Set the HTTP version of the response and return that of the request.

    Call it before reading ``request.version``, which aiohttp caches.
    """
    received, request._version = request._version, version
    return received


def forget_applications() -> None:
    """Empty aiohttp's cache of middleware chains, which keeps stopped servers in memory."""
    web_app._cached_build_middleware.cache_clear()
