"""serve-hostname: responds with the pod's name over HTTP, or in one write over TCP and UDP."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.datagrams import DatagramResponder
from podwire.emulator.userland.images.agnhost.server_base import (
    client_of,
    fatal,
    go_address,
    listen_failed,
    log,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response

if TYPE_CHECKING:
    import asyncio

    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("tcp", False, "Serve raw over TCP."),
    Flag("udp", False, "Serve raw over UDP."),
    Flag("http", True, "Serve HTTP."),
    Flag("close", False, "Close connection per each HTTP request."),
    Flag("port", 9376, "Port number."),
)


async def run(ctx: ContainerContext, options: Options, end: str = "") -> int:
    """Serve until SIGTERM; ``end`` follows the name in HTTP responses."""
    raw = options.is_set("tcp") or options.is_set("udp")
    if raw and options.is_set("http"):
        return fatal(ctx, "Can't server TCP/UDP mode and HTTP mode at the same time")
    port = options.number("port")
    log(ctx, f"Serving on port {port}.")
    status = await (_serve_raw(ctx, options, port) if raw else _serve_http(ctx, options, port, end))
    if not status:
        log(ctx, "Shutting down after receiving signal: terminated.")
    return status


async def _serve_http(ctx: ContainerContext, options: Options, port: int, end: str) -> int:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        log(ctx, f"HTTP request from {client_of(request)}")
        response = text_response(ctx.hostname + end)
        if options.is_set("close"):
            response.force_close()
        return response

    if not options.is_set("http"):
        await ctx.stop.wait()
        return 0
    return await serve(ctx, handle, port)


async def _serve_raw(ctx: ContainerContext, options: Options, port: int) -> int:
    def over_tcp(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        client = writer.get_extra_info("peername")
        log(ctx, f"TCP request from {go_address(client)}")
        writer.write(ctx.hostname.encode())
        writer.close()

    def over_udp(data: bytes, client: str) -> bytes:
        log(ctx, f"UDP request from {client}")
        return ctx.hostname.encode()

    servers: list[asyncio.AbstractServer | asyncio.DatagramTransport] = []
    try:
        if options.is_set("tcp"):
            servers.append(await ctx.network.start_server(over_tcp, "::", port))
        if options.is_set("udp"):
            transport, _ = await ctx.network.create_datagram_endpoint(
                lambda: DatagramResponder(over_udp), local_addr=("::", port)
            )
            servers.append(transport)
        await ctx.stop.wait()
    except OSError as error:
        network = "udp" if servers or not options.is_set("tcp") else "tcp"
        return fatal(ctx, f"Error from net.Listen(): {listen_failed(network, port, error)}")
    finally:
        for server in servers:
            server.close()
    return 0
