"""no-snat-test and its proxy: check that traffic between pods keeps its source address."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.no_snat import bad_environment, check_source
from podwire.emulator.userland.images.agnhost.http_client import RequestError, send_request
from podwire.emulator.userland.images.agnhost.server_base import (
    client_of,
    not_found,
    query_of,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (Flag("port", 8080, "The port to serve /checknosnat and /whoami endpoints on."),)
PROXY_FLAGS: Final = (Flag("port", 31235, "The port to serve /checknosnat endpoint on."),)


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve /whoami, and /checknosnat, which asks the /whoami of others."""
    if problem := bad_environment(ctx.env):
        ctx.print_error(problem)
        return 1
    pod, node = ctx.env["POD_IP"], ctx.env["NODE_IP"]

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/whoami":
            return text_response(client_of(request))
        if request.path != "/checknosnat":
            return not_found()
        problems = []
        for address in query_of(request).get("ips", "").split(","):
            try:
                response = await send_request(ctx, f"http://{address}/whoami", timeout_s=None)
                problems.append(check_source(response.text, pod, node))
            except RequestError as error:
                problems.append(str(error))
        message = ", ".join(filter(None, problems))
        return text_response(message, 500 if message else 200)

    return await serve(ctx, handle, options.number("port"))


async def run_proxy(ctx: ContainerContext, options: Options) -> int:
    """Pass /checknosnat on to ``target``."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path != "/checknosnat":
            return not_found()
        query = query_of(request)
        url = f"http://{query.get('target', '')}/checknosnat?ips={query.get('ips', '')}"
        try:
            response = await send_request(ctx, url, timeout_s=None)
        except RequestError as error:
            return text_response(f'error querying "{url}", err: {error}', 500)
        return text_response(response.text, response.status)

    return await serve(ctx, handle, options.number("port"))
