"""The HTTPS server of the controller's admission webhook."""

from __future__ import annotations

import contextlib
import json
import posixpath
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.net.addr import is_port
from podwire.emulator.userland.workloads.go_program import listen_host, text_response
from podwire.emulator.userland.workloads.httpd import HttpService, Response, body_of
from podwire.emulator.userland.workloads.tls_files import tls_context

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from aiohttp import web

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.workloads.context import ContainerContext


@contextlib.asynccontextmanager
async def webhook(
    ctx: ContainerContext, check: Callable[[Object], Awaitable[str]]
) -> AsyncGenerator[None]:
    """Serve at ``--validating-webhook``, if it is set; raises UsageError.

    ``check`` returns why an Ingress is rejected, or "".
    """

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        try:
            review = json.loads(await body_of(request))
            received = review.pop("request")
            ingress = received["object"]
            problem = await check(ingress) if ingress and ingress["kind"] == "Ingress" else ""
            review["response"] = {"uid": received["uid"], "allowed": not problem}
        except ValueError, KeyError, TypeError, AttributeError:
            return text_response("expected an AdmissionReview\n", 400)
        if problem:
            status = {"status": "Failure", "code": 400, "reason": "BadRequest", "message": problem}
            review["response"]["status"] = status
        return Response(body=json.dumps(review).encode(), content_type="application/json")

    async with contextlib.AsyncExitStack() as stack:
        if address := flag_value(ctx.argv, "validating-webhook", ""):
            host, _, port = address.rpartition(":")
            if not is_port(port):
                raise UsageError(f"--validating-webhook: expected HOST:PORT, found {address!r}")
            flags = ("validating-webhook-certificate", "validating-webhook-key")
            paths = [posixpath.join(ctx.cwd, flag_value(ctx.argv, each, "")) for each in flags]
            try:
                tls = tls_context(*map(ctx.files.read, paths))
                service = HttpService(ctx.network, handle, tls=tls)
                stack.push_async_callback(service.close)
                await service.listen([(listen_host(host), int(port))])
            except (OSError, ValueError) as error:
                where = f"at {address} with {' and '.join(paths)}"
                raise UsageError(f"cannot start the validation webhook {where}: {error}") from None
            ctx.print(f"Starting validation webhook at {address}")
        yield
