"""hello-app, the example application in Google's tutorials."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve, log, text_response
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, Image

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext, Program


def program(headers: Mapping[str, str]) -> Program:
    """The server; its answers have these headers, too."""

    async def hello_app(ctx: ContainerContext) -> int:
        """Answer requests on $PORT (8080) with the version and the pod's name."""
        version = ctx.env.get("HELLO_VERSION", "1.0.0")

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            log(ctx, f"Serving request: {request.path}")
            text = f"Hello, world!\nVersion: {version}\nHostname: {ctx.hostname}\n"
            response = text_response(text)
            response.headers.update(headers)
            return response

        port = int(ctx.env.get("PORT", "8080"))
        log(ctx, f"Server listening on port {port}")
        return await listen_and_serve(ctx, handle, port)

    return hello_app


def _at_tag(image: Image, tag: str) -> Image:
    if tag != "2.0":
        return image
    return replace(image, env={**image.env, "HELLO_VERSION": "2.0.0"}, size_bytes=11_543_186)


IMAGE: Final = Image(
    names=(
        "gcr.io/google-samples/hello-app",
        "us-docker.pkg.dev/google-samples/containers/gke/hello-app",
    ),
    tags=("1.0", "2.0", "latest"),
    size_bytes=11_543_180,
    cmd=("./hello-app",),
    env={**DEFAULT_ENV, "PORT": "8080", "HELLO_VERSION": "1.0.0"},
    programs={"hello-app": checked(program({}))},
    at_tag=_at_tag,
    summary='returns "Hello, world!", its version (1.0 or 2.0) and the pod\'s name',
)
