"""HashiCorp's http-echo: responds to every request with the same text."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.go_program import (
    flag_value,
    listen_and_serve,
    text_response,
)
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


async def http_echo(ctx: ContainerContext) -> int:
    """Flags: ``-text`` (required), ``-listen`` (default :5678)."""
    text = flag_value(ctx.argv, "text", ctx.env.get("ECHO_TEXT", ""))
    if not text:
        ctx.print_error("Missing -text option!")
        return 127

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return text_response(text + "\n")

    port = int(flag_value(ctx.argv, "listen", ":5678").rpartition(":")[2])
    ctx.print_error(f"Server is listening on :{port}")
    return await listen_and_serve(ctx, handle, port)


IMAGE: Final = Image(
    names=("hashicorp/http-echo",),
    size_bytes=3_138_302,
    entrypoint=("/http-echo",),
    exposed_ports=("5678/tcp",),
    programs={"http-echo": http_echo},
    summary="responds with the value of -text",
)
