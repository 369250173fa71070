"""An HTTP server for pods: aiohttp's server over the emulated TCP."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.emulator.net.addr import join_host_port, unmapped_host
from podwire.emulator.net.aio.stack_http import MAX_LINE_BYTES, PodServer
from podwire.emulator.net.aio.stack_http import Response as Response
from podwire.emulator.net.aio.stack_tls import TlsAccepting

if TYPE_CHECKING:
    import asyncio
    import ssl
    from collections.abc import Callable, Container, Iterable, Mapping

    from aiohttp import web

    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_http import ErrorPage
    from podwire.emulator.net.aio.stack_http import Handler as Handler
    from podwire.emulator.userland.workloads.context import ContainerContext

    Factory = Callable[[], asyncio.Protocol]


# After SIGTERM, connections have this time to finish, as in nginx's "fast shutdown".
SHUTDOWN_S = 0.5
# The limit of a request's body, as nginx's client_max_body_size.
MAX_BODY_BYTES = 1024 * 1024


def plain_error(request: web.BaseRequest, status: int) -> web.StreamResponse:
    """A response with only the status, as Go and Python programs send it."""
    return Response(status=status, headers={"Connection": "close"})


class HttpService:
    """A server whose addresses can change while it runs."""

    __slots__ = ("_listeners", "_network", "_protocol", "_secure", "_server", "_tls")

    def __init__(
        self,
        network: StackNetwork,
        handler: Handler,
        error_page: ErrorPage = plain_error,
        *,
        tls: ssl.SSLContext | None = None,
        protocol: Callable[[Factory], asyncio.Protocol] | None = None,
    ) -> None:
        """``protocol`` creates a connection's first protocol; it is passed aiohttp's factory."""
        self._network = network
        self._server = PodServer(handler, error_page)
        self._protocol: Factory = partial(protocol, self._server) if protocol else self._server
        self._tls = tls
        self._listeners: dict[tuple[str, int], asyncio.AbstractServer] = {}
        # Which of them speak TLS.
        self._secure: dict[tuple[str, int], None] = {}

    def limit_lines(self, max_line_bytes: int) -> None:
        """Set the limit of the request line and of each header, for new connections."""
        self._server.max_line_bytes = max_line_bytes

    async def listen(
        self,
        addresses: Iterable[tuple[str, int]],
        tls: Mapping[tuple[str, int], ssl.SSLContext] | None = None,
        ipv6_only: Container[tuple[str, int]] = (),
    ) -> None:
        """Listen on these addresses and no others; if one fails with an OSError, all stays.

        ``tls`` has the contexts of those that speak TLS, without it all have that of the service.
        ``::`` also accepts IPv4, as in Go and Node.js, except at the addresses in ``ipv6_only``.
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
                    opened[each] = await self._network.create_server(
                        factory, *each, v6only=each in ipv6_only
                    )
        except OSError as error:
            for listener in opened.values():
                listener.close()
            error.filename = error.filename or join_host_port(*each)
            raise
        for each in [each for each in self._listeners if each not in wanted]:
            self._listeners.pop(each).close()
        self._listeners |= opened
        self._secure = dict.fromkeys(tls or ())

    def _factory(self, tls: ssl.SSLContext | None) -> Factory:
        if tls is None:
            return self._protocol
        return partial(TlsAccepting, self._protocol, tls, self._network.loop)

    async def drain(self) -> None:
        """Stop listening, and wait for the requests in progress."""
        for listener in self._listeners.values():
            listener.close()
        await self._server.drain()

    async def close(self) -> None:
        """Stop listening; open connections have SHUTDOWN_S to finish."""
        for listener in self._listeners.values():
            listener.close()
        await self._server.shutdown(SHUTDOWN_S)


async def serve_until_stopped(
    ctx: ContainerContext,
    handler: Handler,
    port: int,
    *,
    error_page: ErrorPage = plain_error,
    host: str = "::",
    extra_ports: tuple[int, ...] = (),
    tls: ssl.SSLContext | None = None,
    max_line_bytes: int = MAX_LINE_BYTES,
) -> None:
    """Serve until ``ctx.stop`` is set, over TLS if ``tls`` is a server's context.

    Raises OSError if a port cannot be bound.
    """
    service = HttpService(ctx.network, handler, error_page, tls=tls)
    service.limit_lines(max_line_bytes)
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


def peer_of(request: web.BaseRequest) -> tuple[str, int]:
    """The client's address and port as Go reports them: an IPv4 address is not mapped."""
    peer = request.transport.get_extra_info("peername") if request.transport else None
    return (unmapped_host(peer[0]), int(peer[1])) if peer else ("", 0)


def client_of(request: web.BaseRequest) -> str:
    """The client as ``host:port``, like Go's ``RemoteAddr``."""
    return join_host_port(*peer_of(request))
