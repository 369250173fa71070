"""netexec: an HTTP and UDP server that reports its client and sends requests to other servers."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.images.agnhost.certificate import CertificateError, server_context
from podwire.emulator.userland.images.agnhost.core import netexec as texts
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.go_text import marshal_map
from podwire.emulator.userland.images.agnhost.datagrams import DatagramResponder, exchange
from podwire.emulator.userland.images.agnhost.http_client import (
    RequestError,
    address_of_name,
    os_reason,
    send_request,
)
from podwire.emulator.userland.images.agnhost.server_base import (
    client_of,
    error_response,
    fatal,
    form_of,
    hang_up,
    listen_failed,
    log,
    query_of,
    serve,
    stopping_later,
)
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.workloads.go_program import listen_host, text_response
from podwire.emulator.userland.workloads.httpd import MAX_BODY_BYTES, Response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("http-port", 8080, "HTTP Listen Port"),
    Flag("tls-cert-file", "", "File containing an x509 certificate for HTTPS"),
    Flag("tls-private-key-file", "", "File containing the private key of --tls-cert-file"),
    Flag("udp-port", 8081, "UDP Listen Port"),
    Flag("sctp-port", -1, "SCTP Listen Port"),
    Flag("http-override", "", "Handle every request as a GET of this path"),
    Flag("udp-listen-addresses", "", "Comma separated list of addresses for the UDP server"),
    Flag("delay-shutdown", 0, "Number of seconds to delay shutdown when receiving SIGTERM"),
)
UPLOADS: Final = "/uploads"


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM or /exit."""
    if options.number("sctp-port") != -1:
        message = f"failed to create listener for SCTP address :{options.number('sctp-port')}"
        return fatal(ctx, f"Error occurred: {message}:protocol not supported")
    tls = None
    if certificate := options.text("tls-cert-file"):
        try:
            tls = server_context(ctx, certificate, options.text("tls-private-key-file"))
        except CertificateError as error:
            return fatal(ctx, str(error))
    delay_s = options.number("delay-shutdown")
    message = f"Sleeping {delay_s} seconds before terminating..."
    async with stopping_later(ctx, delay_s, message) as inner:
        server = _NetExec(inner, ctx.stop, options.text("http-override"))
        try:
            failure = await server.listen(options)
            if failure:
                return fatal(ctx, failure)
            port = options.number("http-port")
            log(ctx, f"Started HTTP server on port {port}")
            status = await serve(inner, server.handle, port, tls=tls)
            return status or server.exit_code
        finally:
            server.close()


class _NetExec:
    """One running server."""

    def __init__(self, ctx: ContainerContext, terminated: asyncio.Event, override: str) -> None:
        """``ctx.stop`` stops the server, ``terminated`` is the signal to exit soon."""
        self._ctx = ctx
        self._terminated = terminated
        self._override = override
        self._began = ctx.clock.monotonic()
        self._transports: list[asyncio.DatagramTransport] = []
        self.exit_code = 0

    async def listen(self, options: Options) -> str:
        """Start the UDP servers; returns why that failed."""
        port = options.number("udp-port")
        if port == -1:
            return ""
        try:
            addresses = texts.listen_addresses(options.text("udp-listen-addresses"))
        except ValueError as error:
            return str(error)
        for address in addresses:
            try:
                transport, _ = await self._ctx.network.create_datagram_endpoint(
                    lambda: DatagramResponder(self._answer), local_addr=(listen_host(address), port)
                )
            except OSError as error:
                where = join_host_port(address, str(port))
                failed = listen_failed("udp", port, error)
                return f"Error occurred: failed to create listener for UDP address {where}:{failed}"
            self._transports.append(transport)
            log(self._ctx, f"Started UDP server on port {address} {port}")
        return ""

    def close(self) -> None:
        """Close the UDP servers."""
        for transport in self._transports:
            transport.close()

    def _answer(self, data: bytes, client: str) -> bytes:
        response, message = texts.datagram_response(data, self._ctx.hostname, client)
        if message:
            log(self._ctx, message)
        return response.encode()

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one HTTP request."""
        if self._override:
            request = request.clone(method="GET", rel_url=self._override)
        try:
            return await self._respond(request)
        except texts.RequestError as error:
            return text_response(str(error))

    async def _respond(self, request: web.BaseRequest) -> web.StreamResponse:
        ctx, path = self._ctx, request.path
        match path:
            case "/clientip":
                log(ctx, "GET /clientip")
                return text_response(client_of(request))
            case "/hostname" | "/hostName":
                log(ctx, f"GET {path}")
                return text_response(ctx.hostname)
            case "/healthz":
                log(ctx, "GET /healthz")
                return Response(status=200 if self._transports else 412)
            case "/readyz":
                log(ctx, "GET /readyz")
                if self._terminated.is_set():
                    return text_response("shutting down", 503)
                return text_response("ok") if self._transports else Response(status=412)
            case "/dial":
                return await self._dial(request)
            case "/upload":
                log(ctx, "GET /upload")
                return await self._upload(request)
            case "/shutdown":
                log(ctx, "GET /shutdown")
                return await self._exit(request, 0)
        form = await form_of(request)
        match path:
            case "/echo":
                return self._echo(request, form.get("msg", ""), form.get("code", ""))
            case "/header":
                return self._header(request, form.get("key", ""))
            case "/redirect":
                return self._redirect(request, form.get("location", ""), form.get("code", ""))
            case "/shell":
                return await self._shell(form.get("shellCommand") or form.get("cmd", ""))
            case "/exit":
                return await self._leave(request, form)
        log(ctx, "GET /")
        running_s = ctx.clock.monotonic() - self._began
        return text_response(f"NOW: {texts.go_time(ctx.clock.time(), running_s)}")

    def _echo(self, request: web.BaseRequest, message: str, code: str) -> web.Response:
        log(self._ctx, f"GET /echo?msg={message}&code={code}")
        status = texts.status_code(code, 200)
        # Go's server aborts such a response.
        return text_response(message, status) if 100 <= status <= 999 else hang_up(request)

    def _header(self, request: web.BaseRequest, key: str) -> web.Response:
        if key:
            log(self._ctx, f"GET /header?key={key}")
            return text_response(request.headers.get(key, ""))
        log(self._ctx, "GET /header")
        return text_response(texts.headers_response(request.headers.items()))

    def _redirect(self, request: web.BaseRequest, location: str, code: str) -> web.Response:
        log(self._ctx, f"{request.method} /redirect?msg={location}&code={code}")
        status = texts.status_code(code, 302)
        if not 100 <= status <= 999:
            return hang_up(request)
        target = texts.redirect_target(location, request.path)
        body = texts.redirect_page(target, status) if request.method in ("GET", "HEAD") else ""
        headers = {"Location": target}
        if body:
            headers["Content-Type"] = "text/html; charset=utf-8"
        return Response(status=status, headers=headers, body=to_bytes(body))

    async def _shell(self, command: str) -> web.Response:
        log(self._ctx, f"GET /shell?cmd={command}")
        output = Buffer()
        status = await self._ctx.run(
            ["/bin/sh", "-c", command],
            stdin=None,
            stdout=output,
            stderr=output,
            interrupt=asyncio.Event(),
        )
        response = texts.shell_response(output.text, status)
        log(self._ctx, f"Output: {response}")
        return text_response(response)

    async def _upload(self, request: web.BaseRequest) -> web.Response:
        data = await _uploaded(request)
        if data is None:
            return text_response(marshal_map({"error": "Unable to upload file."}))
        name = f"{UPLOADS}/upload{self._ctx.rng.randrange(10**9)}"
        try:
            self._ctx.files.write(name, data)
        except OSError as error:
            log(self._ctx, f"Unable to write file: {os_reason(error)}")
            return text_response(marshal_map({"error": "Unable to write file."}))
        log(self._ctx, f"Wrote upload to {name}")
        return text_response(marshal_map({"output": name}), 201)

    async def _leave(self, request: web.BaseRequest, form: dict[str, str]) -> web.Response:
        code, timeout, wait = (form.get(each, "") for each in ("code", "timeout", "wait"))
        log(self._ctx, f"GET /exit?code={code}&timeout={timeout}&wait={wait}")
        leaving = texts.Exit.parse(form)
        await asyncio.sleep(leaving.wait_s)
        if leaving.timeout_s:
            self._end(leaving.code)
            return Response()
        return await self._exit(request, leaving.code)

    async def _exit(self, request: web.BaseRequest, code: int) -> web.Response:
        """Exit immediately; the client gets no response."""
        self._end(code)
        return hang_up(request)

    def _end(self, code: int) -> None:
        self.exit_code = code
        self._ctx.stop.set()

    # -- /dial -------------------------------------------------------------------------------------

    async def _dial(self, request: web.BaseRequest) -> web.Response:
        query = query_of(request)
        names = ("host", "protocol", "port", "request", "tries")
        log(self._ctx, "GET /dial?" + "&".join(f"{each}={query.get(each, '')}" for each in names))
        try:
            dial = texts.Dial.parse(query)
            address = await address_of_name(self._ctx, dial.host)
        except texts.RequestError as error:
            return error_response(str(error), 400)
        except RequestError as error:
            return error_response(f"host and/or port param are invalid. {error}", 400)
        responses: list[str] = []
        errors: list[str] = []
        last = ""
        for _ in range(dial.tries):
            try:
                last = await self._try(dial, address)
                responses.append(last)
            except RequestError as error:
                last = ""
                errors.append(str(error))
        return text_response(texts.dialed(responses, errors, last))

    async def _try(self, dial: texts.Dial, address: str) -> str:
        if dial.protocol == "sctp":
            raise RequestError("sctp dial failed. err:protocol not supported")
        if dial.protocol == "udp":
            return await exchange(self._ctx, address, dial.port, dial.request.encode())
        where = join_host_port(address, str(dial.port))
        return (await send_request(self._ctx, f"http://{where}/{dial.request}")).text


async def _uploaded(request: web.BaseRequest) -> bytes | None:
    """The file in the form's field ``file``; None if there is none, or it is too large."""
    if not request.content_type.startswith("multipart/"):
        return None
    try:
        async for part in await request.multipart():
            if getattr(part, "name", "") != "file" or not getattr(part, "filename", ""):
                continue
            data = bytearray()
            while chunk := await part.read_chunk():  # type: ignore[union-attr]
                data += chunk
                if len(data) > MAX_BODY_BYTES:
                    return None
            return bytes(data)
    except ValueError:
        return None
    return None
