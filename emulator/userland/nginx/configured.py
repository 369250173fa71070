"""nginx with a custom configuration: requests, proxying and logs."""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_head import encode_head
from podwire.emulator.base.tls.webhooks import trusting
from podwire.emulator.net.aio.relay import join
from podwire.emulator.net.aio.stack_http import ClientClosedError, while_connected
from podwire.emulator.net.aio.taken_over import taken_over
from podwire.emulator.userland.nginx import connections
from podwire.emulator.userland.nginx.core.capacity import Bodies, Connections
from podwire.emulator.userland.nginx.core.proxy import relayed, request_headers, with_upgrade
from podwire.emulator.userland.nginx.core.response import (
    NO_ANSWER,
    Attempt,
    Forward,
    Response,
)
from podwire.emulator.userland.nginx.core.site import ACCESS_LOG, ERROR_LOG, NginxSite
from podwire.emulator.userland.nginx.core.variables import Request
from podwire.emulator.userland.nginx.lookups import upstream_group
from podwire.emulator.userland.nginx.pages import error_time
from podwire.emulator.userland.nginx.runtime_files import configured_paths
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
)
from podwire.emulator.userland.workloads.web_site import PART_BYTES

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator, Mapping

    from podwire.emulator.base.http_head import Head
    from podwire.emulator.userland.nginx.core.config import Server
    from podwire.emulator.userland.nginx.core.request_head import RequestHead
    from podwire.emulator.userland.nginx.core.visit import Visit
    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.workloads.context import ContainerContext

# A request's body is kept in memory until a server has answered; nginx would use a file.
MAX_KEPT_BODY_BYTES: Final = 8 * 1024 * 1024
# An older connection gets a new number in the logs; nginx serves 1024 at a time by default.
MAX_NUMBERED_CONNECTIONS: Final = 1024
# The status in the log if the client does not wait for the answer.
CLIENT_CLOSED: Final = 499
SWITCHING_PROTOCOLS: Final = 101
# Requests with these methods are sent to a second server even if the first may have done them.
_REPEATABLE: Final = frozenset(("GET", "HEAD", "PUT", "DELETE", "OPTIONS", "TRACE"))
_LEVELS: Final = ("debug", "info", "notice", "warn", "error", "crit", "alert", "emerg")


def write_line(sink: ByteSink, line: str) -> None:
    """Write a line that may contain bytes that are not UTF-8."""
    sink.write(line.encode("utf-8", "surrogateescape") + b"\n")


class _UpstreamError(Exception):
    """An upstream server did not respond; ``kind`` is the failure in ``proxy_next_upstream``.

    ``sent`` is True if the server may have received the request.
    """

    def __init__(self, status: int, kind: str, text: str, *, sent: bool) -> None:
        super().__init__(text)
        self.status = status
        self.kind = kind
        self.sent = sent


class ConfiguredSite:
    """Serves requests according to the configuration."""

    def __init__(
        self,
        ctx: ContainerContext,
        site: NginxSite,
        certificates: Mapping[Server, ssl.SSLContext] | None = None,
    ) -> None:
        self._ctx = ctx
        self._site = site
        self._certificates = certificates or {}
        # The numbers of the latest connections by the client's address.
        self._connections: dict[tuple[str, int], int] = {}
        # The identifiers of the requests that ``serve`` has left to ``handle``, by the same key.  A
        # request must keep its own, because a Gateway chooses the backend by it.
        self._deferred: dict[tuple[str, int], str] = {}
        self._count = 0
        self._table = Connections(site.config)
        self._bodies = Bodies()
        self.addresses = [(each.host, each.port) for each in site.config.sockets]
        self.max_line_bytes = site.max_line_bytes()
        self.shutdown_timeout_s = site.shutdown_timeout_s()
        self.runtime_paths = configured_paths(site.config)
        self.ipv6_only = {*self.addresses} - site.config.dual_stack
        secure = {each.port for each in site.config.secure}
        self.secure = [each for each in self.addresses if each[1] in secure]

    def default_server(self, address: tuple[str, int]) -> Server:
        """Return the server for a client that sends no name."""
        return self._site.server_for(address, "")[0]

    def certificate(self, address: tuple[str, int], name: str) -> ssl.SSLContext | None:
        """The TLS context for a client that asks for a name at an address."""
        server, _ = self._site.server_for(address, name)
        found = self._certificates.get(server)
        if found is None:
            found = self._certificates.get(self.default_server(address))
        return found

    # -- requests ------------------------------------------------------------------------------

    def _visit(
        self, head: RequestHead, transport: asyncio.BaseTransport | None, body_bytes: int = 0
    ) -> Visit:
        here = (transport.get_extra_info("sockname") if transport else None) or ("", 80)
        peer = (transport.get_extra_info("peername") if transport else None) or ("", 0)
        client = (str(peer[0]), int(peer[1]))
        number = self._connections.pop(client, 0)
        if not number:
            self._count = number = self._count + 1
        self._connections[client] = number
        if len(self._connections) > MAX_NUMBERED_CONNECTIONS:
            del self._connections[oldest := next(iter(self._connections))]
            self._deferred.pop(oldest, None)
        request = Request(
            method=head.method,
            target=head.target,
            protocol=head.protocol,
            headers=head.headers,
            client=client,
            server=(str(here[0]), int(here[1])),
            connection=number,
            identifier=self._deferred.pop(client, "") or self._ctx.rng.randbytes(16).hex(),
            keep_alive=head.keep_alive,
            body_bytes=body_bytes,
            tls=_tls_of(transport),
        )
        return self._site.visit(request, self._ctx.clock.time())

    def serve(self, head: RequestHead, transport: asyncio.Transport) -> bool:
        """Respond to a request; return False if that needs streaming."""
        if not self._table.acquire():
            return False
        self._site.open += 1
        try:
            visit = self._visit(head, transport)
            answer = _begin(visit)
        finally:
            self._site.open -= 1
            self._table.release()
        encoded = None
        if isinstance(answer, Response) and visit.on_body is None:
            encoded = connections.encode(head.method, answer, self._ctx.files)
        if not isinstance(answer, Response) or not encoded:
            self._site.requests -= 1  # ``handle`` counts it
            self._deferred[visit.request.client] = visit.request.identifier
            return False
        visit.head_bytes, visit.sent_bytes = _head_bytes(answer), len(encoded[1])
        self._log(visit)
        connections.write(transport, encoded, answer)
        return True

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Stream a response; without a free entry in the table, reset its connection."""
        if not self._table.acquire():
            line = f"{error_time(self._ctx.clock.time())} [alert] 7#7: {self._table.shortage}"
            self._write(self._site.error_log(), line)
            return _abort(request)
        try:
            return await self._handle(request)
        finally:
            self._table.release()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self._site.open += 1
        head = connections.head_of(request)
        visit = self._visit(head, request.transport, request.content_length or 0)
        try:
            outcome = _begin(visit)
            if isinstance(outcome, Response) and visit.on_body is not None:
                watch = while_connected if request.body_exists else contextlib.nullcontext
                async with watch(request):
                    await self._receive_body(request, visit, visit.max_body())
            # The answer to an error may come from another server, and that may fail as well.
            while isinstance(outcome, Forward):
                watch = while_connected if outcome.ends_with_client else contextlib.nullcontext
                async with watch(request):
                    found = await self._forward(request, visit, outcome)
                if isinstance(found, web.StreamResponse):
                    return found
                outcome = found
            return await self._send(
                request, visit, outcome, connections.content(outcome, self._ctx.files)
            )
        except ClientClosedError:
            return _close(request)
        finally:
            self._site.open -= 1
            self._bodies.drop(visit.body)
            visit.status = visit.status or CLIENT_CLOSED
            visit.now_s = self._ctx.clock.time()
            self._log(visit)

    def page(self, request: web.BaseRequest, status: int) -> web.StreamResponse:
        """The error page for a request that could not be parsed."""
        head = connections.head_of(request)._replace(keep_alive=False)
        visit = self._visit(head, request.transport)
        answer = visit.fail(status)
        assert isinstance(answer, Response)
        visit.sent_bytes = len(answer.body) if isinstance(answer.body, bytes) else 0
        self._log(visit)
        return connections.error_response(answer)

    async def _send(
        self,
        request: web.BaseRequest,
        visit: Visit,
        answer: Response,
        body: AsyncIterator[bytes],
    ) -> web.StreamResponse:
        async def counted() -> AsyncIterator[bytes]:
            async for data in body:
                visit.sent_bytes += len(data)
                yield data

        if answer.status == NO_ANSWER:
            return _close(request)
        visit.head_bytes = _head_bytes(answer)
        return await connections.stream(request, answer, counted())

    # -- proxied requests ----------------------------------------------------------------------

    async def _receive_body(self, request: web.BaseRequest, visit: Visit, max_bytes: int) -> bool:
        """Read the request's body, and pass it to the handler's hook; False if it is too large."""
        if not visit.body and request.body_exists:
            body = await _read_body(request, min(max_bytes, MAX_KEPT_BODY_BYTES))
            if body is None:
                return False
            visit.body = self._bodies.keep(body)
        if visit.on_body is not None:
            visit.on_body(visit.body)
        return True

    def _exchange(self, forward: Forward, host: str, port: int) -> Exchange:
        return Exchange(
            self._ctx.network,
            host,
            port,
            # nginx does not check the certificates of upstream servers.
            tls=trusting(b"", checks=False) if forward.tls else None,
            server_name=forward.host if forward.tls else "",
        )

    async def _forward(
        self, request: web.BaseRequest, visit: Visit, forward: Forward
    ) -> web.StreamResponse | Response | Forward:
        if not await self._receive_body(request, visit, forward.max_body):
            visit.log_error("client intended to send too large chunked body")
            return visit.fail(413)
        loop = asyncio.get_running_loop()
        began = loop.time()
        group = await upstream_group(self._ctx, visit, forward)
        if group is None:
            return visit.fail(502)
        tried: set[int] = set()
        while True:
            now = self._ctx.clock.time()
            chosen = group.choose(tried, visit.request.client[0], now_s=now)
            if chosen is None:
                visit.attempts.append(Attempt(group.name))
                visit.log_error(
                    "no live upstreams while connecting to upstream",
                    upstream=f"http://{group.name}{forward.target}",
                )
                return visit.fail(502)
            number, peer = chosen
            tried.add(number)
            more = len(tried) < len(group.peers) and len(tried) != forward.tries
            attempt = Attempt(peer.address, status=0)
            visit.attempts.append(attempt)
            where = f"{'https' if forward.tls else 'http'}://{peer.address}{forward.target}"
            if not self._table.acquire():
                attempt.status = 502
                group.report(peer, failed=False, now_s=now)
                text = f"{self._table.shortage} while connecting to upstream"
                visit.log_error(text, level="alert", upstream=where)
                return visit.fail(500)
            failed = True
            try:
                async with (
                    asyncio.timeout_at(
                        forward.deadline(began=began, now=loop.time())
                    ) as time_limit,
                    self._exchange(forward, peer.host, peer.port) as exchange,
                ):
                    head = await self._send_upstream(exchange, visit, forward, attempt, now)
                    attempt.status = head.status
                    again = f"http_{head.status}" in forward.retry_on
                    if again and more:
                        continue
                    failed = again
                    if head.status == SWITCHING_PROTOCOLS:
                        # The time limits end with the handshake.
                        time_limit.reschedule(None)
                        await _tunnel(request, visit, forward, exchange, head)
                    return await self._relay(request, visit, forward, exchange, head)
            except asyncio.CancelledError:
                # A client that gives up does not count towards the server's max_fails.
                failed = False
                raise
            except TimeoutError:
                visit.now_s = self._ctx.clock.time()
                visit.log_error("the request has exceeded its time limit", upstream=where)
                if visit.head_bytes:
                    # The response has begun, and the client must see that it is incomplete.
                    return _abort(request)
                attempt.status = 504
                return visit.fail(504)
            except _UpstreamError as error:
                attempt.status = error.status
                visit.now_s = self._ctx.clock.time()
                visit.log_error(str(error), upstream=where)
                repeatable = forward.method in _REPEATABLE or "non_idempotent" in forward.retry_on
                if error.kind in forward.retry_on and more and (repeatable or not error.sent):
                    continue
                return visit.fail(error.status)
            finally:
                self._table.release()
                now_s = self._ctx.clock.time()
                attempt.took_s = now_s - now
                group.report(peer, failed=failed, now_s=now_s)

    async def _send_upstream(
        self, exchange: Exchange, visit: Visit, forward: Forward, attempt: Attempt, began_s: float
    ) -> Head:
        """Connect and read the head of the answer."""
        clock, doing = self._ctx.clock, "connecting to upstream"
        try:
            async with asyncio.timeout(forward.connect_s):
                await exchange.connect()
            attempt.connected = f"{clock.time() - began_s:.3f}"
            doing = "reading response header from upstream"
            async with asyncio.timeout(forward.read_s):
                headers = request_headers(visit)
                if forward.upgrades:
                    headers = with_upgrade(headers)
                body = visit.body if forward.send_body else b""
                await exchange.send(
                    forward.method, forward.target, headers, body, version=forward.version
                )
                head = await exchange.head()
        except TimeoutError:
            text = f"upstream timed out (110: Connection timed out) while {doing}"
            raise _UpstreamError(504, "timeout", text, sent=doing[0] == "r") from None
        except EmptyReplyError:
            text = f"upstream prematurely closed connection while {doing}"
            raise _UpstreamError(502, "error", text, sent=True) from None
        except BadReplyError:
            text = f"upstream sent no valid HTTP/1.0 header while {doing}"
            raise _UpstreamError(502, "invalid_header", text, sent=True) from None
        except OSError as error:
            call = "connect()" if doing[0] == "c" else "recv()"
            reason = linux.reason(error)
            text = f"{call} failed ({linux.errno_of(error)}: {reason}) while {doing}"
            raise _UpstreamError(502, "error", text, sent=doing[0] == "r") from None
        if head.status == SWITCHING_PROTOCOLS and not forward.upgrades:
            text = f"an upgraded connection is not emulated while {doing}"
            raise _UpstreamError(502, "invalid_header", text, sent=True)
        attempt.header_time = f"{clock.time() - began_s:.3f}"
        return head

    async def _relay(
        self,
        request: web.BaseRequest,
        visit: Visit,
        forward: Forward,
        exchange: Exchange,
        head: Head,
    ) -> web.StreamResponse | Response | Forward:
        found = relayed(visit, forward, head.status, head.reason, head.headers)
        if not isinstance(found, Response) or found.body is not None:
            return found
        attempt = visit.attempts[-1]

        async def body() -> AsyncIterator[bytes]:
            parts = exchange.body(forward.method, head)
            while True:
                try:
                    async with asyncio.timeout(forward.read_s):
                        data = await anext(parts)
                except StopAsyncIteration:
                    return
                attempt.body_bytes += len(data)
                yield data

        try:
            return await self._send(request, visit, found, body())
        except ShortBodyError, BadReplyError, TimeoutError:
            # The client must see that its answer is not whole.
            visit.log_error("upstream prematurely closed connection while reading upstream")
            if request.transport is not None:
                request.transport.abort()
            raise ConnectionResetError from None

    # -- logs ----------------------------------------------------------------------------------

    def _log(self, visit: Visit) -> None:
        for path, line in self._site.access_lines(visit):
            self._write(path, line)
        directive = visit.scope.one("error_log")
        level = directive.args[1] if directive and len(directive.args) > 1 else "error"
        if level in _LEVELS[:5]:
            for line in visit.errors:
                self._write(self._site.error_log(visit), line)

    def _write(self, path: str, line: str) -> None:
        files = self._ctx.files
        directory = posixpath.dirname(path)
        if path in ("stderr", "/dev/stderr") or (path == ERROR_LOG and not files.is_dir(directory)):
            write_line(self._ctx.stderr, line)
        elif path == "/dev/stdout" or (path == ACCESS_LOG and not files.is_dir(directory)):
            write_line(self._ctx.stdout, line)
        else:
            # As in nginx, a full disk costs only the lines.
            with contextlib.suppress(OSError):
                files.write(path, line.encode("utf-8", "surrogateescape") + b"\n", append=True)


def _begin(visit: Visit) -> Response | Forward:
    try:
        return visit.begin()
    except UsageError as error:  # of a regular expression
        visit.log_error(str(error))
        return visit.fail(500)


async def _tunnel(
    request: web.BaseRequest, visit: Visit, forward: Forward, exchange: Exchange, head: Head
) -> None:
    """Pass on a server's response 101, and then carry bytes until one side closes.

    It ends by raising CancelledError, by which aiohttp forgets the connection.
    """
    visit.status = head.status
    headers = tuple(forward.responses.apply(head.headers))
    if visit.filter_headers is not None:
        headers = visit.filter_headers(headers)
    response = encode_head(f"HTTP/1.1 {head.status} {head.reason}", with_upgrade(headers))
    async with taken_over(request, response) as client:
        await join(client, exchange.streams)


def _head_bytes(answer: Response) -> int:
    return sum(len(name) + len(value) + 4 for name, value in answer.headers) + 20


def _close(request: web.BaseRequest) -> web.StreamResponse:
    """Close the client's connection; the returned response is never sent."""
    response = web.StreamResponse()
    response.force_close()
    if request.transport is not None:
        request.transport.close()
    return response


def _abort(request: web.BaseRequest) -> web.StreamResponse:
    """Reset the client's connection; the returned response is never sent."""
    if request.transport is not None:
        request.transport.abort()
    return web.StreamResponse()


async def _read_body(request: web.BaseRequest, most: int) -> bytes | None:
    """The request's body, None if it is larger than ``most``."""
    body = bytearray()
    async for data in request.content.iter_chunked(PART_BYTES):
        body += data
        if len(body) > most:
            return None
    return bytes(body)


def _tls_of(transport: asyncio.BaseTransport | None) -> tuple[str, str, str]:
    """For ``Request.tls``."""
    secure = transport.get_extra_info("ssl_object") if transport else None
    if secure is None:
        return ("", "", "")
    from podwire.emulator.userland.nginx.secure import server_name_of

    cipher = secure.cipher()
    return (secure.version() or "TLS", cipher[0] if cipher else "", server_name_of(secure))
