"""jpetazzo/color: a page in the colour that its pod is named after."""

from __future__ import annotations

import html
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import Response, client_of
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

_NAMESPACE_FILE: Final = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"
_CIRCLES: Final = {
    "red": "\N{LARGE RED CIRCLE}",
    "orange": "\N{LARGE ORANGE CIRCLE}",
    "yellow": "\N{LARGE YELLOW CIRCLE}",
    "green": "\N{LARGE GREEN CIRCLE}",
    "blue": "\N{LARGE BLUE CIRCLE}",
    "purple": "\N{LARGE PURPLE CIRCLE}",
    "brown": "\N{LARGE BROWN CIRCLE}",
    "black": "\N{MEDIUM BLACK CIRCLE}",
    "white": "\N{MEDIUM WHITE CIRCLE}",
}


def _namespace(ctx: ContainerContext) -> str:
    if given := ctx.env.get("NAMESPACE"):
        return given
    return read_text(ctx.files.read, _NAMESPACE_FILE)


async def color(ctx: ContainerContext) -> int:
    """Answer on $PORT (80)."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        namespace, client = _namespace(ctx), client_of(request)
        own = ctx.hostname.partition("-")[0]
        name = f"pod {namespace}/{ctx.hostname}" if namespace else ctx.hostname
        message = (
            f"{_CIRCLES.get(namespace, '')}{_CIRCLES.get(own, '')}This is {name} on linux/amd64, "
            f"serving {html.escape(request.raw_path)} for {client}."
        )
        # A terminal shows only the line that ends with "\n": "\r" lets it write over the others.
        page = (
            f'<!DOCTYPE html>\r<html>\r<body style="background: {namespace}; text-align: center;">'
            '\r<div style="padding: 4em;"></div>\r'
            f'<span style="padding: 4em; background: {own};">\r'
            f'<span style="padding: 2px; background: white;">\r{message}\n'
            "</span>\r</span>\r</body>\r</html>\r"
        )
        version = request.version
        ctx.print(
            f"{client} {request.method} {request.raw_path} HTTP/{version.major}.{version.minor} "
            f"[{request.headers.get('User-Agent', '')}]"
        )
        return Response(body=to_bytes(page), headers={"Content-Type": "text/html; charset=utf-8"})

    port = int(ctx.env.get("PORT") or "80")
    ctx.print(f"Starting HTTP server (linux/amd64) listening on port {port}.")
    return await listen_and_serve(ctx, handle, port)


IMAGE: Final = Image(
    names=("jpetazzo/color",),
    size_bytes=7_000_000,
    cmd=("/webcolor",),
    exposed_ports=("80/tcp",),
    programs={"webcolor": checked(color)},
    summary="a page in the color that its pod is named after: blue-…",
)
