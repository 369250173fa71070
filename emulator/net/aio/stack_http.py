"""The adapter to aiohttp: its client and server over the emulated network, and exact responses.

This is the only module that uses private parts of aiohttp, hence the upper bound on its version.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import sys
from asyncio.trsock import TransportSocket
from functools import partial
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from aiohttp import ClientConnectorError, HttpVersion, HttpVersion11, hdrs, web, web_app
from aiohttp.client_exceptions import ClientConnectorCertificateError, ClientConnectorDNSError
from aiohttp.client_exceptions import ClientConnectorSSLError as ConnectorSSLError
from aiohttp.connector import BaseConnector
from aiohttp.helpers import ceil_timeout

from podwire.emulator.base import linux
from podwire.emulator.base.tls.webhooks import trusting
from podwire.emulator.base.usage import current_usage
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.keepalive import enable_keepalive

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable
    from typing import Protocol, TypeVar

    from aiohttp.abc import AbstractStreamWriter
    from aiohttp.client import ClientTimeout
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.client_reqrep import ClientRequest
    from aiohttp.tracing import Trace

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.net.aio.keepalive import Probing

    Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]
    ErrorPage = Callable[[web.BaseRequest, int], web.StreamResponse]
    P = TypeVar("P", bound=asyncio.BaseProtocol)

    class Dialer(Protocol):
        """Makes connections as asyncio's event loop does."""

        @property
        def loop(self) -> asyncio.AbstractEventLoop: ...

        async def create_connection(
            self,
            factory: Callable[[], P],
            host: str,
            port: int,
            *,
            ssl: ssl.SSLContext | None = None,
            server_hostname: str | None = None,
        ) -> tuple[asyncio.Transport, P]: ...


# nginx's keepalive_timeout; other servers close no earlier.
KEEPALIVE_S = 65.0
# After the client has half-closed a connection, requests that it sent before are still accepted for
# this time.
HALF_CLOSE_S = 0.05


class StackConnector(BaseConnector):
    """A connector that dials through an emulated network: ``ClientSession(connector=…)``."""

    allowed_protocol_schema_set = frozenset({"", "http", "https", "ws", "wss"})

    def __init__(
        self,
        network: Dialer,
        *,
        ssl: ssl.SSLContext | None = None,
        probing: Probing | None = None,
        **options: Any,
    ) -> None:
        """``options`` are those of aiohttp's BaseConnector (limit, force_close …).

        ``ssl`` is the context for requests that have none.  ``probing`` enables TCP keepalive.
        """
        super().__init__(loop=network.loop, **options)
        self._network = network
        self._ssl = ssl
        self._probing = probing
        self._tls_sockets: WeakKeyDictionary[ResponseHandler, TransportSocket] = WeakKeyDictionary()

    def _close(self, **options: Any) -> Any:
        closing = super()._close(**options)
        # TLS shuts down in a round trip, which aiohttp does not await for released connections.
        # An event loop that ends meanwhile would leak the host's sockets.
        for each in self._tls_sockets.values():
            with contextlib.suppress(OSError):  # already closed
                each.shutdown(socket.SHUT_RD)
        return closing

    def _context(self, req: ClientRequest) -> ssl.SSLContext | None:
        if not req.is_ssl():
            return None
        if isinstance(req.ssl, ssl.SSLContext):
            return req.ssl
        if self._ssl is not None and req.ssl is True:
            return self._ssl
        return trusting(b"", checks=req.ssl is not False)

    async def _create_connection(
        self, req: ClientRequest, traces: list[Trace], timeout: ClientTimeout
    ) -> ResponseHandler:
        host, port = req.url.raw_host, req.url.port
        assert host is not None
        assert port is not None
        try:
            async with ceil_timeout(timeout.sock_connect, ceil_threshold=timeout.ceil_threshold):
                transport, protocol = await self._network.create_connection(
                    self._factory,
                    host,
                    port,
                    ssl=self._context(req),
                    server_hostname=req.server_hostname,
                )
        except ssl.CertificateError as error:
            raise ClientConnectorCertificateError(req.connection_key, error) from error
        except ssl.SSLError as error:
            raise ConnectorSSLError(req.connection_key, error) from error
        except socket.gaierror as error:
            raise ClientConnectorDNSError(req.connection_key, error) from error
        except OSError as error:
            if not linux.errno_of(error) and isinstance(error, TimeoutError):
                raise
            raise ClientConnectorError(req.connection_key, error) from error
        if self._probing is not None:
            enable_keepalive(transport, self._probing)
        if req.is_ssl() and isinstance(own := transport.get_extra_info("socket"), TransportSocket):
            self._tls_sockets[protocol] = own
        return protocol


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


class _Protocol(web.RequestHandler):
    """aiohttp's protocol, with the program's own error page for requests that cannot be parsed."""

    __slots__ = ("_error_page", "at_eof", "on_close")

    _error_page: ErrorPage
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
    """Account the handler's CPU time: from Python 3.12, aiohttp bypasses the task factory."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return await handler(request)

    usage = current_usage()
    return handler if usage is None else lambda request: usage.counting(handle(request))


class PodServer(web.Server):
    """The protocol factory of an HTTP server in a pod."""

    def __init__(self, handler: Handler, error_page: ErrorPage) -> None:
        super().__init__(handler if sys.version_info < (3, 12) else _counted(handler))
        self._error_page = error_page

    def __call__(self) -> web.RequestHandler:
        protocol = _Protocol(
            self,
            loop=self._loop,
            access_log=None,  # type: ignore[arg-type]  # None is "no access log" to aiohttp
            keepalive_timeout=KEEPALIVE_S,
        )
        protocol._error_page = self._error_page
        protocol.at_eof = False
        protocol.on_close = None
        return protocol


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


class Response(web.Response):
    """A response without aiohttp's default Server and Content-Type headers."""

    async def _prepare_headers(self) -> None:
        added = [name for name in (hdrs.SERVER, hdrs.CONTENT_TYPE) if name not in self.headers]
        await super()._prepare_headers()
        for name in added:
            self.headers.popall(name, None)


class ExactResponse(web.StreamResponse):
    """An HTTP/1.1 response with exactly the given headers."""

    def __init__(self, status: int, reason: str, *, keep_alive: bool) -> None:
        super().__init__(status=status, reason=reason)
        self._keep_alive = keep_alive

    async def _start(self, request: web.BaseRequest) -> AbstractStreamWriter:
        self._req = request
        writer = self._payload_writer = request._payload_writer
        if "Transfer-Encoding" in self.headers and not self._must_be_empty_body:
            writer.enable_chunking()
        await writer.write_headers(f"HTTP/1.1 {self.status} {self.reason}", self._headers)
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
