"""webhook and crd-conversion-webhook: servers that the API server calls."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.agnhost.certificate import CertificateError, server_context
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.webhooks import convert, rules, waits_for_ever
from podwire.emulator.userland.images.agnhost.server_base import (
    error_response,
    fatal,
    not_found,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response
from podwire.emulator.userland.workloads.httpd import Response, body_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

CONVERSION_FLAGS: Final = (
    Flag(
        "tls-cert-file",
        "",
        "File containing the default x509 Certificate for HTTPS. (CA cert, if any, concatenated "
        "after server cert).",
    ),
    Flag(
        "tls-private-key-file",
        "",
        "File containing the default x509 private key matching --tls-cert-file.",
    ),
    Flag("port", 443, "Secure port that the webhook listens on"),
)
FLAGS: Final = (
    *CONVERSION_FLAGS,
    Flag("sidecar-image", "", "Image to be used as the injected sidecar"),
)
DELAY_S: Final = 5.0


async def run(ctx: ContainerContext, options: Options) -> int:
    """Admit, reject and change objects."""
    known = rules(options.text("sidecar-image"))

    async def review(path: str, request: Object) -> Object | None:
        rule = known.get(path)
        if rule is None:
            return None
        if path == "/always-allow-delay-5s":
            await asyncio.sleep(DELAY_S)
        if path == "/pods" and waits_for_ever(request):
            await ctx.stop.wait()
        return rule(request)

    return await _serve(ctx, options, review)


async def run_conversion(ctx: ContainerContext, options: Options) -> int:
    """Convert the custom resource of Kubernetes' tests."""

    async def review(path: str, request: Object) -> Object | None:
        return convert(request) if path == "/crdconvert" else None

    return await _serve(ctx, options, review)


async def _serve(
    ctx: ContainerContext,
    options: Options,
    review: Callable[[str, Object], Awaitable[Object | None]],
) -> int:
    try:
        files = options.text("tls-cert-file"), options.text("tls-private-key-file")
        tls = server_context(ctx, *files)
    except CertificateError as error:
        return fatal(ctx, str(error))

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/readyz":
            return text_response("ok")
        body = await body_of(request)
        try:
            received = json.loads(body)
            response = await review(request.path, received["request"])
        except (ValueError, KeyError, TypeError) as error:
            return error_response(f"Request could not be decoded: {error}", 400)
        if response is None:
            return not_found()
        response["uid"] = received["request"].get("uid", "")
        found = {
            "kind": received["kind"],
            "apiVersion": received["apiVersion"],
            "response": response,
        }
        return Response(
            body=json.dumps(found).encode(), headers={"Content-Type": "application/json"}
        )

    return await serve(ctx, handle, options.number("port"), tls=tls)
