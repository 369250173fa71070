"""HashiCorp's http-echo: responds to every request with the same text."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve, text_response
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


async def http_echo(ctx: ContainerContext) -> int:
    """Flags: ``-text`` (required), ``-listen`` (default :5678), ``-status-code``."""
    text = flag_value(ctx.argv, "text", ctx.env.get("ECHO_TEXT", ""))
    if not text:
        ctx.print_error("Missing -text option!")
        return 127

    status = flag_value(ctx.argv, "status-code", "200")
    host, _, port = flag_value(ctx.argv, "listen", ":5678").rpartition(":")
    for flag, value in (("status-code", status), ("listen", port)):
        if not value.isdecimal():
            ctx.print_error(f'invalid value "{value}" for flag -{flag}: parse error')
            return 2

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return text_response(text + "\n", int(status))

    ctx.print_error(f"Server is listening on {host}:{port}")
    return await listen_and_serve(ctx, handle, int(port), host=host)


IMAGE: Final = Image(
    names=("hashicorp/http-echo",),
    size_bytes=3_138_302,
    entrypoint=("/http-echo",),
    exposed_ports=("5678/tcp",),
    programs={"http-echo": checked(http_echo, "text= listen= status-code=", rejected="version")},
    summary="responds with the value of -text",
)
