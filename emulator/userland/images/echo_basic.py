"""Gateway API's echo-basic: responds with the request and the pod's identity as JSON."""

from __future__ import annotations

import asyncio
import json
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.http_head import WHITESPACE
from podwire.emulator.userland.workloads.go_program import (
    header_map,
    json_bytes,
    listen_and_serve,
    text_response,
)
from podwire.emulator.userland.workloads.httpd import Response, client_of
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

_IDENTITY: Final = {
    "namespace": "NAMESPACE",
    "ingress": "INGRESS_NAME",
    "service": "SERVICE_NAME",
    "pod": "POD_NAME",
}
_OTHER_SERVERS: Final = ("GRPC_ECHO_SERVER", "TCP_ECHO_SERVER", "H2C_PORT", "TLS_SERVER_CERT")
_JSON: Final = {"Content-Type": "application/json", "X-Content-Type-Options": "nosniff"}


async def echo_basic(ctx: ContainerContext) -> int:
    """Serve /health, /status/CODE and the echo, which obeys ``?delay=`` and X-Echo-Set-Header."""
    port = ctx.env.get("HTTP_PORT") or "3000"

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/health":
            return text_response("OK")
        if request.path.startswith("/status/"):
            code = re.fullmatch("/status/([2-9][0-9][0-9])", request.raw_path)
            return Response(status=int(code[1]) if code else 400)
        ctx.print(
            f"Echoing back request made to {request.raw_path} to client ({client_of(request)})"
        )
        if delay := request.query.get("delay"):
            if (delay_s := parse_duration_s(delay)) is None:
                error = json.dumps({"message": f'time: invalid duration "{delay}"'})
                return Response(status=500, body=error.encode(), headers=_JSON)
            await asyncio.sleep(delay_s)
        return _echo(ctx, request, port)

    if ctx.argv[1:]:
        ctx.print_error(f"echo-basic takes no arguments and ignores {' '.join(ctx.argv[1:])}")
    for name in filter(ctx.env.get, _OTHER_SERVERS):
        ctx.print_error(f"${name} is not emulated and has no effect: only HTTP/1 is served")
    ctx.print(f"Starting server, listening on port {port} (http)")
    return await listen_and_serve(ctx, handle, int(port))


def _echo(ctx: ContainerContext, request: web.BaseRequest, port: str) -> web.StreamResponse:
    headers = header_map(request)
    document = {
        "path": request.raw_path,
        "host": request.headers.get("Host", ""),
        "method": request.method,
        "proto": f"HTTP/{request.version.major}.{request.version.minor}",
        "headers": headers,
        "httpPort": port,
        **{key: ctx.env.get(name, "") for key, name in _IDENTITY.items()},
    }
    response = Response(body=json_bytes(document, indent=1), headers=_JSON)
    for entry in ",".join(headers.get("X-Echo-Set-Header", ())).split(","):
        name, _, value = entry.strip(WHITESPACE).partition(":")
        if name:
            response.headers.add(name, value.strip(WHITESPACE))
    return response


IMAGE: Final = Image(
    names=(
        "registry.k8s.io/gateway-api/echo-basic",
        "registry.k8s.io/gateway-api/conformance/echo-basic",
        "gcr.io/k8s-staging-gateway-api/echo-basic",
    ),
    size_bytes=9_000_000,
    entrypoint=("/echo-basic",),
    programs={"echo-basic": echo_basic},
    summary="echoes the request as JSON, for Gateway API's guides",
)
