"""liveness: a server that is healthy for ten seconds, and others that fail in chosen ways."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote_plus

from aiohttp import web

from podwire.emulator.base.go.durations import format_duration
from podwire.emulator.userland.images.agnhost.core.failures import (
    HEALTHY_S,
    FailureParameters,
)
from podwire.emulator.userland.images.agnhost.core.netexec import redirect_page, redirect_target
from podwire.emulator.userland.images.agnhost.server_base import (
    error_response,
    hang_up,
    not_found,
    query_of,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response
from podwire.emulator.userland.workloads.httpd import Response

if TYPE_CHECKING:
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

PORT: Final = 8080


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM."""
    began = ctx.clock.monotonic()

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        alive_s = ctx.clock.monotonic() - began
        query = query_of(request)
        match request.path:
            case "/started":
                return text_response(format_duration(alive_s))
            case "/healthz":
                if alive_s > HEALTHY_S:
                    return text_response(f"error: {alive_s:g}", 500)
                return text_response("ok")
            case "/redirect":
                target = redirect_target(unquote_plus(query.get("loc", "")), request.path)
                kind = {"Location": target, "Content-Type": "text/html; charset=utf-8"}
                return Response(status=302, headers=kind, text=redirect_page(target, 302))
            case "/disconnect-headers":
                return hang_up(request)
            case "/sleep-headers" | "/sleep-body" | "/disconnect-body" | "/slow-response":
                try:
                    parameters = FailureParameters.parse(query)
                except ValueError as error:
                    return error_response(str(error), 400)
                return await _fail(ctx, request, parameters)
        return not_found()

    return await serve(ctx, handle, PORT)


async def _fail(
    ctx: ContainerContext, request: web.BaseRequest, wanted: FailureParameters
) -> web.StreamResponse:
    slept = f"Slept for {wanted.time} secs\n".encode()
    if request.path == "/sleep-headers":
        await asyncio.sleep(wanted.time)
    response = web.StreamResponse(status=wanted.code)
    response.content_type = "text/plain"
    await response.prepare(request)
    if request.path == "/sleep-headers":
        await response.write(slept)
    interval_s = 0 if request.path in ("/sleep-headers", "/disconnect-body") else wanted.interval
    for _ in range(wanted.size):
        await asyncio.sleep(interval_s)
        words = (f"{ctx.rng.getrandbits(64):16x}" for _ in range(64))
        await response.write("".join(words).encode())
    if request.path == "/sleep-body":
        await response.write(f"Sleeping for {wanted.time} secs\n".encode())
        await asyncio.sleep(wanted.time)
        await response.write(slept)
    elif request.path == "/disconnect-body":
        await response.write(b"Disconnecting\n")
        if request.transport is not None:
            request.transport.close()
        return response
    await response.write_eof()
    return response
