"""hello-go-gke, the backend of "Connect a Frontend to a Backend Using Services"."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import Response
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


async def hello(ctx: ContainerContext) -> int:
    """Answer every request on port 80."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        kind = {"Content-Type": "application/json"}
        return Response(body=b'{"message":"Hello"}\n', headers=kind)

    return await listen_and_serve(ctx, handle, 80)


IMAGE: Final = Image(
    names=("gcr.io/google-samples/hello-go-gke",),
    size_bytes=6_500_000,
    cmd=("/hello",),
    exposed_ports=("80/tcp",),
    programs={"hello": checked(hello)},
    summary='returns {"message":"Hello"}; the backend of hello-frontend',
)
