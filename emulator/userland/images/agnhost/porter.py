"""porter: serves the text of each variable SERVE_PORT_n, SERVE_TLS_PORT_n, SERVE_UDP_PORT_n."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.agnhost.certificate import CertificateError, server_context
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.go_text import marshal, parse_port
from podwire.emulator.userland.images.agnhost.datagrams import DatagramResponder
from podwire.emulator.userland.images.agnhost.server_base import listen_failed, log, serve
from podwire.emulator.userland.workloads.go_program import text_response
from podwire.emulator.userland.workloads.httpd import Response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("json-response", False, "Respond with JSON that contains the text and the request method"),
)
_VARIABLE: Final = re.compile(r"SERVE_(?:(TCP|UDP|TLS|SCTP)_)?PORT_(.*)")


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM; a port that fails leaves the others alone."""
    async with asyncio.TaskGroup() as group:
        for name, text in ctx.env.items():
            if found := _VARIABLE.fullmatch(name):
                kind = found[1] or "TCP"
                work = _serve(ctx, kind, found[2], text, as_json=options.is_set("json-response"))
                group.create_task(work, name=f"porter.{found[2]}")
        await ctx.stop.wait()
    return 0


async def _serve(
    ctx: ContainerContext, kind: str, port_text: str, text: str, *, as_json: bool
) -> None:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if not as_json:
            return text_response(text)
        body = marshal({"Method": request.method, "Body": text}).encode()
        return Response(body=body, headers={"Content-Type": "application/json"})

    try:
        port = parse_port(port_text, kind.lower())
        tls = None
        if kind == "TLS":
            cert = ctx.env.get("CERT_FILE") or "localhost.crt"
            tls = server_context(ctx, cert, ctx.env.get("KEY_FILE") or "localhost.key")
    except (ValueError, CertificateError) as error:
        log(ctx, f'server on port "{port_text}" failed: {error}')
        return
    match kind:
        case "SCTP":
            log(ctx, "Failed to listen SCTP. error: protocol not supported")
        case "UDP":
            await _serve_udp(ctx, port, text)
        case _:
            await serve(ctx, handle, port, tls=tls)


async def _serve_udp(ctx: ContainerContext, port: int, text: str) -> None:
    try:
        transport, _ = await ctx.network.create_datagram_endpoint(
            lambda: DatagramResponder(lambda data, client: text.encode()),
            local_addr=("::", port),
        )
    except OSError as error:
        failed = listen_failed("udp", port, error)
        log(ctx, f"UDP: failed to listen on port {port}: {failed}")
        return
    log(ctx, f"Started UDP server on port {port}")
    try:
        await ctx.stop.wait()
    finally:
        transport.close()
