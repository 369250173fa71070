"""An HTTP server for pods: aiohttp's server over the emulated TCP."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from functools import partial
from typing import TYPE_CHECKING

from aiohttp import HttpVersion11, hdrs, web

from podwire.emulator.base.usage import current_usage
from podwire.emulator.net.aio.stack_tls import TlsAccepting
from podwire.emulator.userland.workloads.plain_gets import PlainGets

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping

    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.plain_gets import PlainGet

    Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]
    ErrorPage = Callable[[web.BaseRequest, int], web.StreamResponse]

# nginx's keepalive_timeout; other servers close no earlier.
KEEPALIVE_S = 65.0
# After SIGTERM, connections have this time to finish, as in nginx's "fast shutdown".
SHUTDOWN_S = 0.5
# After the client has half-closed a connection, requests that it sent before are still accepted for
# this time.
HALF_CLOSE_S = 0.05
# The limit of a request's body, as nginx's client_max_body_size.
MAX_BODY_BYTES = 1024 * 1024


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
        request._version = HttpVersion11
        return self._error_page(request, status)


def _counted(handler: Handler) -> Handler:
    """From Python 3.12 on aiohttp makes its tasks past the loop, so nobody would count them."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return await handler(request)

    usage = current_usage()
    return handler if usage is None else lambda request: usage.counting(handle(request))


class _Server(web.Server):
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


def plain_error(request: web.BaseRequest, status: int) -> web.StreamResponse:
    """A response with only the status, as Go and Python programs send it."""
    return Response(status=status, headers={"Connection": "close"})


class Response(web.Response):
    """Has no headers about aiohttp: other programs do not say what serves or of what type."""

    async def _prepare_headers(self) -> None:
        added = [name for name in (hdrs.SERVER, hdrs.CONTENT_TYPE) if name not in self.headers]
        await super()._prepare_headers()
        for name in added:
            self.headers.popall(name, None)


class HttpService:
    """A server whose addresses can change while it runs."""

    __slots__ = ("_listeners", "_network", "_plain", "_secure", "_server", "_tls")

    def __init__(
        self,
        network: StackNetwork,
        handler: Handler,
        error_page: ErrorPage = plain_error,
        *,
        tls: ssl.SSLContext | None = None,
        plain: Callable[[PlainGet, str], bytes | None] | None = None,
    ) -> None:
        """``plain`` may answer before ``handler`` is asked, as that would: see ``PlainGets``."""
        self._network = network
        self._server = _Server(handler, error_page)
        self._plain = plain and PlainGets(plain, self._server, KEEPALIVE_S)
        self._tls = tls
        self._listeners: dict[tuple[str, int], asyncio.AbstractServer] = {}
        # Which of them speak TLS.
        self._secure: dict[tuple[str, int], None] = {}

    async def listen(
        self,
        addresses: Iterable[tuple[str, int]],
        tls: Mapping[tuple[str, int], ssl.SSLContext] | None = None,
    ) -> None:
        """Listen on these addresses and no others; if one fails with an OSError, all stays.

        ``tls`` has the contexts of those that speak TLS, without it all have that of the service.
        """
        wanted = dict.fromkeys(addresses)
        for each in [
            each for each in self._listeners if (each in self._secure) != (each in (tls or {}))
        ]:
            if self._tls is None:
                self._listeners.pop(each).close()
                self._secure.pop(each, None)
        opened: dict[tuple[str, int], asyncio.AbstractServer] = {}
        try:
            for each in wanted:
                if each not in self._listeners:
                    factory = self._factory((tls or {}).get(each, self._tls))
                    opened[each] = await self._network.create_server(factory, *each)
        except OSError as error:
            for listener in opened.values():
                listener.close()
            error.filename = error.filename or "{}:{}".format(*each)
            raise
        for each in [each for each in self._listeners if each not in wanted]:
            self._listeners.pop(each).close()
        self._listeners |= opened
        self._secure = dict.fromkeys(tls or ())

    def _factory(self, tls: ssl.SSLContext | None) -> Callable[[], asyncio.Protocol]:
        if tls is None:
            return self._plain or self._server
        return partial(TlsAccepting, self._server, tls, self._network.loop)

    async def close(self) -> None:
        """Stop listening; open connections have SHUTDOWN_S to finish."""
        for listener in self._listeners.values():
            listener.close()
        if self._plain is not None:
            self._plain.close()
        await self._server.shutdown(SHUTDOWN_S)


async def serve_until_stopped(
    ctx: ContainerContext,
    handler: Handler,
    port: int,
    *,
    error_page: ErrorPage = plain_error,
    host: str = "0.0.0.0",
    extra_ports: tuple[int, ...] = (),
    tls: ssl.SSLContext | None = None,
) -> None:
    """Serve until ``ctx.stop`` is set, over TLS if ``tls`` is a server's context.

    Raises OSError if a port cannot be bound.
    """
    service = HttpService(ctx.network, handler, error_page, tls=tls)
    try:
        await service.listen((host, each) for each in (port, *extra_ports))
        await ctx.stop.wait()
    finally:
        await service.close()


async def body_of(request: web.BaseRequest) -> bytes:
    """A request's whole body, however many packets it comes in, up to the limit."""
    parts, left = list[bytes](), MAX_BODY_BYTES
    while left and (part := await request.content.read(left)):
        parts.append(part)
        left -= len(part)
    return b"".join(parts)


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


def peer_of(request: web.BaseRequest) -> tuple[str, int]:
    """The client's address and port, as the pod sees them."""
    peer = request.transport.get_extra_info("peername") if request.transport else None
    return (str(peer[0]), int(peer[1])) if peer else ("", 0)
