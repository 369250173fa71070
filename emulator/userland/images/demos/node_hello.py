"""node-hello, the smallest of Google's examples."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, Image
from podwire.emulator.userland.workloads.node_program import node_response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


async def node(ctx: ContainerContext) -> int:
    """Answer every request on port 8080."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        ctx.print(f"Received request for URL: {request.raw_path}")
        return node_response(ctx, request, "Hello Kubernetes!")

    return await listen_and_serve(ctx, handle, 8080)


IMAGE: Final = Image(
    names=(
        "gcr.io/google-samples/node-hello",
        "us-docker.pkg.dev/google-samples/containers/gke/node-hello",
    ),
    size_bytes=644_000_000,
    cmd=("/bin/sh", "-c", "node server.js"),
    env={**DEFAULT_ENV, "NODE_VERSION": "4.4.2"},
    exposed_ports=("8080/tcp",),
    style="gnu",
    programs={"node": checked(node, script="server.js")},
    files=ETC_FILES,
    summary='returns "Hello Kubernetes!"',
)
