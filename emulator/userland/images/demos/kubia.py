"""kubia, the application of the book "Kubernetes in Action"."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, Image
from podwire.emulator.userland.workloads.node_program import client_address, node_response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext, Program

PORT: Final = 8080
# From this request on, v3 fails.
FIRST_ERROR: Final = 5


def program(message: str, first_error: int = 0, failure: str = "") -> Program:
    """A server that says ``message`` and its name, and from ``first_error`` on only ``failure``."""

    async def node(ctx: ContainerContext) -> int:
        """Answer every request on port 8080."""
        requests = 0

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            nonlocal requests
            requests += 1
            ctx.print(f"Received request from {client_address(request)}")
            if first_error and requests >= first_error:
                text = failure.format(host=ctx.hostname)
                return node_response(ctx, request, text, status=500)
            return node_response(ctx, request, f"{message} {ctx.hostname}\n")

        ctx.print("Kubia server starting...")
        return await listen_and_serve(ctx, handle, PORT)

    return node


def _at_tag(image: Image, tag: str) -> Image:
    if tag == "latest":
        return image
    message = f"This is {tag} running in pod"
    if tag == "v3":
        failure = "Some internal error has occurred! This is pod {host}\n"
        return replace(
            image,
            programs={"node": checked(program(message, FIRST_ERROR, failure), script="app.js")},
        )
    return replace(image, programs={"node": checked(program(message), script="app.js")})


IMAGE: Final = Image(
    names=("luksa/kubia",),
    tags=("latest", "v1", "v2", "v3", "v4"),
    size_bytes=250_000_000,
    entrypoint=("node", "app.js"),
    env={**DEFAULT_ENV, "NODE_VERSION": "7.10.1"},
    style="gnu",
    programs={"node": checked(program("You've hit"), script="app.js")},
    files=ETC_FILES,
    at_tag=_at_tag,
    summary="returns \"You've hit\" and the pod's name; v3 fails after four requests",
)
