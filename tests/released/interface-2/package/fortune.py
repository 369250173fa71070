"""The example in the table of images."""

from typing import Final

from aiohttp import web

from podwire.emulator.workloads.context import ContainerContext
from podwire.emulator.workloads.httpd import serve_until_stopped
from podwire.emulator.workloads.image import Image


async def fortune(ctx: ContainerContext) -> int:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(text=f"{ctx.env['SAYING']}\n")

    await serve_until_stopped(ctx, handle, 80)
    return 0


IMAGE: Final = Image(
    names=("acme/fortune",),
    size_bytes=1_000_000,
    entrypoint=("/fortune",),
    env={"SAYING": "You will go far."},
    exposed_ports=("80/tcp",),
    programs={"fortune": fortune},
    summary="says what $SAYING has",
)
