"""hello-app over TLS, with the certificate that $TLS_CERT and $TLS_KEY name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.agnhost.certificate import CertificateError, server_context
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve, log, text_response
from podwire.emulator.userland.workloads.image import Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


async def hello_app_tls(ctx: ContainerContext) -> int:
    """Answer requests on $PORT (8443)."""
    port = int(ctx.env.get("PORT") or "8443")
    files = {name: ctx.env.get(name, "") for name in ("TLS_CERT", "TLS_KEY")}
    for name, path in files.items():
        if not path:
            log(ctx, f"{name} environment variable must be set")
            return 1

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        log(ctx, f"Serving request: {request.path}")
        version = request.version
        lines = [
            "Hello, world!",
            f"Protocol: HTTP/{version.major}.{version.minor}!",
            f"Hostname: {ctx.hostname}",
        ]
        if clients := request.headers.get("X-Forwarded-For"):
            lines.append(f"Client IP (X-Forwarded-For): {clients}")
        return text_response("\n".join([*lines, ""]))

    log(ctx, f"tls cert: {files['TLS_CERT']}")
    log(ctx, f"tls key: {files['TLS_KEY']}")
    log(ctx, f"Server listening on port {port}")
    try:
        tls = server_context(ctx, *files.values())
    except CertificateError as error:
        log(ctx, str(error))
        return 1
    return await listen_and_serve(ctx, handle, port, tls=tls)


IMAGE: Final = Image(
    names=(
        "gcr.io/google-samples/hello-app-tls",
        "us-docker.pkg.dev/google-samples/containers/gke/hello-app-tls",
    ),
    size_bytes=11_600_000,
    cmd=("./hello-app",),
    programs={"hello-app": checked(hello_app_tls)},
    summary="hello-app over TLS, with the certificate in $TLS_CERT and $TLS_KEY",
)
