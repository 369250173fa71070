"""grpc-health-checking: a gRPC health service that HTTP requests make healthy or not."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.durations import format_duration
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.grpc_health import HealthConnection
from podwire.emulator.userland.images.agnhost.server_base import (
    fatal,
    listen_failed,
    log,
    not_found,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response

if TYPE_CHECKING:
    from collections.abc import Callable

    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("port", 5000, "Port number."),
    Flag("http-port", 8080, "Port number for the /make-serving and /make-not-serving."),
    Flag("delay-unhealthy-sec", -1, "Seconds before reporting NOT_SERVING, negative is never."),
    Flag("service", "", "Service name to register the health check for."),
)


class HealthProtocol(asyncio.Protocol):
    """One connection of the gRPC server; while it is open, its transport is in ``connections``."""

    def __init__(
        self,
        is_serving: Callable[[str], bool | None],
        now: Callable[[], float],
        connections: dict[asyncio.Transport, None],
    ) -> None:
        self._core = HealthConnection(is_serving)
        self._now = now
        self._connections = connections
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._connections[transport] = None
        transport.write(self._core.data_to_send())

    def connection_lost(self, exc: Exception | None) -> None:
        assert self._transport is not None
        del self._connections[self._transport]

    def data_received(self, data: bytes) -> None:
        assert self._transport is not None
        self._core.receive_data(data, now=self._now())
        self._transport.write(self._core.data_to_send())
        if self._core.failed:
            self._transport.close()


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM."""
    now = ctx.clock.monotonic
    began, delay_s = now(), options.number("delay-unhealthy-sec")
    made_unhealthy = False

    def is_serving(service: str) -> bool | None:
        log(ctx, "Serving the Check request for health check")
        if service != options.text("service"):
            return None
        return not (made_unhealthy or 0 <= delay_s <= now() - began)

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        nonlocal made_unhealthy
        if request.path not in ("/make-serving", "/make-not-serving"):
            return not_found()
        made_unhealthy = request.path == "/make-not-serving"
        log(ctx, f"Mark as {'un' * made_unhealthy}healthy")
        return text_response(format_duration(now() - began))

    connections: dict[asyncio.Transport, None] = {}
    port, http_port = options.number("port"), options.number("http-port")
    try:
        server = await ctx.network.create_server(
            lambda: HealthProtocol(is_serving, now, connections), "::", port
        )
    except OSError as error:
        failed = listen_failed("tcp", port, error)
        return fatal(ctx, f"Error while starting the listening service {failed}")
    log(ctx, f"Http server starting to listen on :{http_port}")
    log(ctx, f"gRPC server starting to listen on :{port}")
    try:
        return await serve(ctx, handle, http_port)
    finally:
        server.close()
        for transport in list(connections):
            transport.close()
