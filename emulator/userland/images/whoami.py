"""Traefik's whoami: responds with the details of the request and of the pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import (
    header_lines,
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


async def whoami(ctx: ContainerContext) -> int:
    """Flags: ``--port`` (default 80), ``--name``.  Paths: / (text), /api (JSON), /health."""
    name = flag_value(ctx.argv, "name", ctx.env.get("WHOAMI_NAME", ""))
    port = int(flag_value(ctx.argv, "port", ctx.env.get("WHOAMI_PORT_NUMBER", "80")))

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/health":
            return Response(status=200)
        if request.path == "/api":
            return Response(
                body=json_bytes(_document(ctx, request, name)) + b"\n",
                headers={"Content-Type": "application/json"},
            )
        return text_response(_text(ctx, request, name))

    ctx.print(f"Starting up on port {port}")
    return await listen_and_serve(ctx, handle, port)


def _document(ctx: ContainerContext, request: web.BaseRequest, name: str) -> dict[str, object]:
    return {
        "hostname": ctx.hostname,
        "ip": list(ctx.addresses),
        "headers": header_map(request),
        "url": request.raw_path,
        "host": request.headers.get("Host", ""),
        "method": request.method,
        "remoteAddr": client_of(request),
        **({"name": name} if name else {}),
    }


def _text(ctx: ContainerContext, request: web.BaseRequest, name: str) -> str:
    version = request.version
    lines = [f"Name: {name}"] if name else []
    lines.append(f"Hostname: {ctx.hostname}")
    lines += [f"IP: {address}" for address in ctx.addresses]
    lines.append(f"RemoteAddr: {client_of(request)}")
    lines.append(f"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}")
    lines.append(f"Host: {request.headers.get('Host', '')}")
    lines += header_lines(request)
    return "\n".join(lines) + "\n\n"


IMAGE: Final = Image(
    names=("traefik/whoami", "containous/whoami"),
    size_bytes=2_929_433,
    entrypoint=("/whoami",),
    exposed_ports=("80/tcp",),
    programs={"whoami": checked(whoami, "name= port=", rejected="cacert cert key")},
    summary="echoes the request and the pod's addresses",
)
