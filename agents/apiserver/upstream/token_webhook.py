"""Tells the real API server whose token a node's program or an attached test has sent.

Nodes and tests come and go, so their tokens are not listed (see ``rbac/component_tokens.py``).
The server needs no credentials of its own client: it only confirms a token that the caller already
has, as the API server does.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from aiohttp import web

from podwire.agents.apiserver.authentication.authenticator import Authenticator, user_object
from podwire.agents.apiserver.daemon import tls_context
from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.aio.stack_http import StoppableServer

if TYPE_CHECKING:
    import socket

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.emulator.kube.apimachinery.objects import Object


def review(request: Object, tokens: Authenticator) -> Object:
    """Return the response to a TokenReview."""
    token = dig(request, "spec", "token")
    user = tokens.user_of(token.encode(errors="replace")) if isinstance(token, str) else None
    status: Object = {"authenticated": user is not None}
    if user is not None:
        status["user"] = user_object(user)
    return {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": status}


async def run_token_webhook(config: ApiServerConfig, listener: socket.socket) -> None:
    """Serve until cancelled, with the API server's own certificate."""
    tokens = Authenticator(config.tokens, ComponentTokens(config.component_key))

    async def handle(request: web.BaseRequest) -> web.Response:
        try:
            body = await request.json()
        except ValueError, ConnectionError:  # the API server abandons a review with its request
            body = None
        if not isinstance(body, dict):
            raise web.HTTPBadRequest(text="expected a TokenReview\n")
        return web.json_response(review(body, tokens))

    runner = web.ServerRunner(StoppableServer(handle, access_log=None), shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.SockSite(runner, listener, ssl_context=tls_context(config)).start()
        await asyncio.Event().wait()
    finally:
        await runner.cleanup()
