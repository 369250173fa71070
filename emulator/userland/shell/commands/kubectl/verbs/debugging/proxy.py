"""kubectl proxy: the API server without credentials, for programs on the same machine."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import web
from yarl import URL

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.http_urls import origin_form
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.net.aio.stack_http import (
    ExactRequest,
    ProxyServer,
    StackConnector,
    StackSite,
    StreamResponse,
)
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import Verb
from podwire.emulator.userland.shell.context import os_error_text

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

PORT: Final = 8001
# The proxy sends its own credentials.
_REQUESTS: Final = Forwarding(drops=("authorization", "host"), canonical_names=True)
_RESPONSES: Final = Forwarding()
# Where the machine's user has a browser: the real address of the emulated machine.
BROWSER_HOST: Final = "PODWIRE_HOST"
# On the host, other Host headers come from web pages whose name was pointed at loopback.
_LOCAL_HOST: Final = r"(localhost|127\.0\.0\.1|\[::1\])(:[0-9]+)?"


async def proxy(kube: Session) -> int:
    """Serve until Ctrl-C."""
    ctx, config = kube.ctx, kube.config
    port = kube.args.number("port", PORT)
    session = aiohttp.ClientSession(
        connector=StackConnector(ctx.network, ssl=config.ssl_context()),
        headers={"Authorization": f"Bearer {config.token}"} if config.token else {},
        auto_decompress=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        request_class=ExactRequest,
        timeout=aiohttp.ClientTimeout(total=None),
    )

    async def forward(request: web.BaseRequest) -> web.StreamResponse:
        if kube.host is not None and not re.fullmatch(_LOCAL_HOST, request.host):
            return web.Response(status=403, text="Forbidden\n")
        headers = _REQUESTS.apply(request.headers.items())
        body = request.content if request.body_exists else None
        url = URL(config.server + origin_form(request.raw_path), encoded=True)
        try:
            reply = await session.request(
                request.method, url, headers=headers, data=body, allow_redirects=False
            )
        except (aiohttp.ClientError, OSError) as error:
            return web.Response(status=502, text=f"{error}\n")
        async with reply:
            response = StreamResponse(status=reply.status)
            response.headers.extend(_RESPONSES.apply(reply.headers.items()))
            await response.prepare(request)
            async for data in reply.content.iter_any():
                await response.write(data)
            await response.write_eof()
        return response

    runner = web.ServerRunner(ProxyServer(forward, **PARSER_LIMITS))
    await runner.setup()
    try:
        # A browser outside reaches the machine at its own address, not at its loopback's.
        browser_host = ctx.env.get(BROWSER_HOST) if kube.host is None else None
        host = kube.args.text("address") or ("0.0.0.0" if browser_host else "127.0.0.1")
        site = StackSite(runner, ctx.network, host, port)
        try:
            await site.start()
        except OSError as error:
            text = f"listen tcp 127.0.0.1:{port}: bind: {os_error_text(error).lower()}"
            raise UsageError(text) from None
        ctx.out(f"Starting to serve on 127.0.0.1:{site.port}\n")
        if browser_host:
            ctx.out(f"(in a browser: http://{browser_host}:{site.port}/)\n")
        await ctx.stdout.drain()
        await asyncio.Event().wait()
    finally:
        await session.close()
        await runner.cleanup()
    return 0


VERB: Final = Verb(
    proxy, {"port": Option("p"), "address": Option()}, "kubectl proxy [--port=PORT] [--address=IP]"
)
